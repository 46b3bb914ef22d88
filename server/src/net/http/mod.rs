//! HTTP at `metrics-port`: one request, one response, then the connection closes. Nothing here changes anything.
//!
//! | path | for | password |
//! |---|---|---|
//! | `/metrics` | Prometheus | no |
//! | `/healthz`, `/readyz`, `/leader` | load balancers (`health`) | no |
//! | `/` and its files | people (`page`) | of a user (`login`) |

mod health;
mod login;
mod page;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::listener;
use crate::admin;
use crate::dispatch::Shared;

/// Longest request; a longer one is not answered.
const MAX_REQUEST_BYTES: usize = 32 << 10;

/// A request with more headers cannot log in.
const MAX_HEADERS: usize = 100;

/// How long a scraper may take.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// Scrapers that are answered at once; further ones wait to be accepted.
const MAX_CONNECTIONS: usize = 16;

/// Seconds by which durations are counted: checkpoints take milliseconds to seconds.
const BUCKETS_SECONDS: &[f64] = &[0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0];

const ELSEWHERE: &str = "the status page is at /, the counters are at /metrics; /healthz, /readyz and /leader tell how this node is";

const PLAIN_TEXT: &str = "text/plain; version=0.0.4";
const OK: &str = "200 OK";
const UNAUTHORIZED: &str = "401 Unauthorized";

/// Of every response. A browser keeps nothing, and loads nothing from elsewhere.
const HEADERS: &str = "Connection: close\r\nCache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n\
    Content-Security-Policy: default-src 'self'; img-src data:; frame-ancestors 'none'\r\n";

struct Response {
    status: &'static str,
    content_type: &'static str,
    body: String,
}

impl Response {
    fn ok(content_type: &'static str, body: impl Into<String>) -> Self {
        Self {
            status: OK,
            content_type,
            body: body.into(),
        }
    }

    fn line(status: &'static str, text: &str) -> Self {
        Self {
            status,
            content_type: PLAIN_TEXT,
            body: format!("{text}\n"),
        }
    }

    fn head(&self) -> String {
        let Self {
            status,
            content_type,
            body,
        } = self;
        let challenge = match *status {
            UNAUTHORIZED => "WWW-Authenticate: Basic realm=\"TinyKV\", charset=\"UTF-8\"\r\n",
            _ => "",
        };
        let length = body.len();
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\nContent-Length: {length}\r\n{HEADERS}{challenge}\r\n"
        )
    }
}

/// Where scrapers connect to, and the counters.
pub(super) struct HttpServer {
    listeners: Vec<std::net::TcpListener>,
    counters: PrometheusHandle,
}

impl HttpServer {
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
    shared: &Arc<Shared>,
) -> std::io::Result<()> {
    let mut received = Vec::with_capacity(1024);
    while !received.windows(4).any(|end| end == b"\r\n\r\n") {
        if received.len() > MAX_REQUEST_BYTES || stream.read_buf(&mut received).await? == 0 {
            return Ok(());
        }
    }
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    // A probe may send odd headers: method and path are all that it needs.
    let _ = request.parse(&received);
    let response = respond(&request, stream.peer_addr()?, counters, shared).await?;
    let mut text = response.head();
    if request.method != Some("HEAD") {
        text += &response.body;
    }
    stream.write_all(text.as_bytes()).await?;
    stream.shutdown().await
}

async fn respond(
    request: &httparse::Request<'_, '_>,
    from: SocketAddr,
    counters: &PrometheusHandle,
    shared: &Arc<Shared>,
) -> std::io::Result<Response> {
    let path = request
        .path
        .filter(|_| matches!(request.method, Some("GET" | "HEAD")));
    let path = path
        .and_then(|target| target.split('?').next())
        .unwrap_or_default();
    if path == "/metrics" {
        // Probes must not wait with it.
        let shared = Arc::clone(shared);
        let text = tokio::task::spawn_blocking(move || admin::metrics::render(&shared)).await?;
        counters.run_upkeep();
        return Ok(Response::ok(PLAIN_TEXT, text + &counters.render()));
    }
    if let Some(file) = page::File::at(path) {
        return Ok(match login::check(shared, request.headers, from).await {
            Ok(()) => file.respond(shared).await,
            Err(advice) => Response::line(UNAUTHORIZED, advice),
        });
    }
    Ok(match health::answer(shared, path.as_bytes()).await {
        Some(Ok(text)) => Response::line(OK, &text),
        Some(Err(text)) => Response::line("503 Service Unavailable", &text),
        None => Response::line("404 Not Found", ELSEWHERE),
    })
}
