# From the top of the repository: docker build -f packaging/Dockerfile -t tinykv .
# With --build-context server=FOLDER, nothing is compiled. FOLDER is the unpacked archive, or holds a tinykv-server.
ARG RUST=rust:1.100-slim-trixie
ARG BASE=debian:trixie-slim

FROM ${RUST} AS compiler
# hadolint ignore=DL3008
RUN apt-get update && apt-get install -y --no-install-recommends python3
WORKDIR /source
COPY . .
RUN CARGO_PROFILE_DIST_DEBUG=false CARGO_PROFILE_DIST_STRIP=true cargo build --profile dist --locked --package tinykv-server \
    && python3 packaging/licences.py "$(rustc --print host-tuple)" >third-party.txt

FROM scratch AS server
COPY --from=compiler /source/target/dist/tinykv-server /source/third-party.txt /

FROM ${BASE}
# Debian drops a version when it has a fix, so none is pinned. User 999 owns the volumes of Redis's image, too.
# hadolint ignore=DL3008
RUN groupadd --system --gid 999 tinykv \
    && useradd --system --uid 999 --gid 999 --home-dir /data --shell /usr/sbin/nologin tinykv \
    && install -d -o tinykv -g tinykv -m 700 /data \
    && ln -s tinykv-entrypoint /usr/local/bin/redis-server \
    && ln -s tinykv-entrypoint /usr/local/bin/valkey-server \
    && ln -s tinykv-server /usr/local/bin/tinykv-test-server \
    && apt-get update \
    && apt-get install -y --no-install-recommends redis-tools ca-certificates curl \
    && rm -rf /var/lib/apt/lists/*
RUN --mount=type=bind,from=server,target=/mnt \
    install "$(find /mnt -maxdepth 2 -type f -name tinykv-server)" /usr/local/bin/ \
    && find /mnt -name third-party.txt -exec install -Dm644 -t /usr/local/share/doc/tinykv {} +
COPY --chmod=755 packaging/container/ /usr/local/bin/
COPY LICENSE /usr/local/share/doc/tinykv/
USER 999:999
WORKDIR /data
VOLUME /data
EXPOSE 6379
ENTRYPOINT ["tinykv-entrypoint"]
CMD ["tinykv-server"]
