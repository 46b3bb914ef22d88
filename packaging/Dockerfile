# From the top of the repository: docker build -f packaging/Dockerfile -t tinykv .
# With --build-context server=FOLDER, the image gets FOLDER/tinykv-server and nothing is compiled.
ARG RUST=rust:1-slim-bookworm
ARG BASE=debian:bookworm-slim

FROM ${RUST} AS compiler
WORKDIR /source
COPY . .
RUN CARGO_PROFILE_DIST_DEBUG=false CARGO_PROFILE_DIST_STRIP=true cargo build --profile dist --locked --package tinykv-server

FROM scratch AS server
COPY --from=compiler /source/target/dist/tinykv-server /

FROM ${BASE}
# Debian drops a version when it has a fix, so none is pinned. User 999 owns the volumes of Redis's image, too.
# hadolint ignore=DL3008
RUN groupadd --system --gid 999 tinykv \
    && useradd --system --uid 999 --gid 999 --home-dir /data --shell /usr/sbin/nologin tinykv \
    && install -d -o tinykv -g tinykv -m 700 /data \
    && ln -s tinykv-entrypoint /usr/local/bin/redis-server \
    && ln -s tinykv-entrypoint /usr/local/bin/valkey-server \
    && apt-get update \
    && apt-get install -y --no-install-recommends redis-tools ca-certificates curl \
    && rm -rf /var/lib/apt/lists/*
COPY --from=server --chmod=755 /tinykv-server /usr/local/bin/
COPY --chmod=755 packaging/container/ /usr/local/bin/
COPY LICENSE /usr/local/share/doc/tinykv/
USER 999:999
WORKDIR /data
VOLUME /data
EXPOSE 6379
ENTRYPOINT ["tinykv-entrypoint"]
CMD ["tinykv-server"]
