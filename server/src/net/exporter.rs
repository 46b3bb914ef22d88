//! Serves metrics beyond INFO to Prometheus: `GET /metrics` at `metrics-port`. Load balancers check the node's health on the same port
//! (`health`).
//!
//! The crate `metrics` keeps the counters, and only if `metrics-port` is set. HTTP support is just enough for a scraper: one request, one
//! response, then the connection closes.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{health, listener};
use crate::dispatch::Shared;

/// Longest request; a longer one is not answered.
const MAX_REQUEST_BYTES: usize = 8 << 10;

/// How long a scraper may take.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// Scrapers that are answered at once; further ones wait to be accepted.
const MAX_CONNECTIONS: usize = 16;

/// Seconds by which durations are counted: checkpoints take milliseconds to seconds.
const BUCKETS_SECONDS: &[f64] = &[0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0];

const ELSEWHERE: &str =
    "the counters are at /metrics; /healthz, /readyz and /leader tell how this node is\n";

/// Where scrapers connect to, and the counters.
pub(super) struct Exporter {
    listeners: Vec<std::net::TcpListener>,
    counters: PrometheusHandle,
}

impl Exporter {
    /// Begins to keep counters, for the whole process.
    pub(super) fn new(listeners: Vec<std::net::TcpListener>) -> anyhow::Result<Self> {
        let builder = PrometheusBuilder::new().set_buckets(BUCKETS_SECONDS)?;
        let counters = builder
            .install_recorder()
            .context("counters are kept already")?;
        Ok(Self {
            listeners,
            counters,
        })
    }

    /// Answers until the runtime ends that this is called in.
    pub(super) fn serve(self, shared: &Arc<Shared>) -> std::io::Result<()> {
        for listener in self.listeners {
            let listener = TcpListener::from_std(listener)?;
            tokio::spawn(accept(listener, self.counters.clone(), Arc::clone(shared)));
        }
        Ok(())
    }
}

async fn accept(listener: TcpListener, counters: PrometheusHandle, shared: Arc<Shared>) {
    let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else {
            return;
        };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                listener::out_of_files(&error).await;
                continue;
            }
        };
        let (counters, shared) = (counters.clone(), Arc::clone(&shared));
        tokio::spawn(async move {
            let answered = timeout(TIME_LIMIT, answer(stream, &counters, &shared)).await;
            if !matches!(answered, Ok(Ok(()))) {
                tracing::debug!("a scraper went away, or was too slow");
            }
            drop(place);
        });
    }
}

async fn answer(
    mut stream: TcpStream,
    counters: &PrometheusHandle,
    shared: &Shared,
) -> std::io::Result<()> {
    let mut request = Vec::new();
    while !ends(&request) {
        if request.len() > MAX_REQUEST_BYTES || stream.read_buf(&mut request).await? == 0 {
            return Ok(());
        }
    }
    let (method, path) = wanted(&request);
    let is_head = method == b"HEAD";
    let health = match method {
        b"GET" | b"HEAD" => health::answer(shared, path).await,
        _ => None,
    };
    let (status, body) = match health {
        Some(Ok(text)) => ("200 OK", text + "\n"),
        Some(Err(text)) => ("503 Service Unavailable", text + "\n"),
        None if method == b"GET" && path == b"/metrics" => {
            counters.run_upkeep();
            ("200 OK", counters.render())
        }
        None => ("404 Not Found", ELSEWHERE.to_owned()),
    };
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).await?;
    if !is_head {
        stream.write_all(body.as_bytes()).await?;
    }
    stream.shutdown().await
}

/// Whether the head of a request is complete.
fn ends(request: &[u8]) -> bool {
    request.windows(4).any(|end| end == b"\r\n\r\n")
}

/// Method and path of a request, without a query.
fn wanted(request: &[u8]) -> (&[u8], &[u8]) {
    let mut words = request.split(|&byte| byte == b' ');
    let method = words.next().unwrap_or_default();
    let target = words.next().unwrap_or_default();
    let path = target.split(|&byte| byte == b'?').next();
    (method, path.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_a_method_and_a_path() {
        for (request, method, path) in [
            ("GET /metrics HTTP/1.1\r\n\r\n", "GET", "/metrics"),
            ("GET /metrics?name[]=a HTTP/1.0\r\n\r\n", "GET", "/metrics"),
            ("HEAD /readyz HTTP/1.1\r\n\r\n", "HEAD", "/readyz"),
            ("\r\n\r\n", "\r\n\r\n", ""),
        ] {
            assert!(ends(request.as_bytes()), "{request}");
            let expected = (method.as_bytes(), path.as_bytes());
            assert_eq!(wanted(request.as_bytes()), expected, "{request}");
        }
        assert!(!ends(b"GET /metrics HTTP/1.1\r\n"));
    }
}
