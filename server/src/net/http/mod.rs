//! HTTP at `metrics-port`. No request changes anything.
//!
//! | path | for | password |
//! |---|---|---|
//! | `/metrics` | Prometheus | no |
//! | `/healthz`, `/readyz`, `/leader` | load balancers (`health`) | no |
//! | `/` and its files | people (`page`, `cluster`) | of a user (`login`) |
//!
//! With `metrics-tls`, which `tls-port` implies, the same port speaks HTTPS, and only the health checks answer without it.
//! Unless the value is `yes`, requests from this machine need no TLS either, since they cross no network.

mod cluster;
mod connections;
mod health;
mod login;
mod page;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use base::session::clients::is_loopback;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use node::services::Shared;
use ops::admin;
use os::tls::{MetricsTls, Tls, TlsSettings};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinError;

const ELSEWHERE: &str = "the status page is at /, the metrics are at /metrics, and the health checks are at /healthz, /readyz and /leader";

const NEEDS_TLS: &str = "this port uses TLS (metrics-tls): use https://";

const PLAIN_TEXT: &str = "text/plain; version=0.0.4";

/// A browser loads nothing from elsewhere, and shows the page in no frame.
const SECURITY_POLICY: &str = "default-src 'self'; img-src data:; frame-ancestors 'none'";

/// Makes a browser ask for a name and a password.
const CHALLENGE: &str = r#"Basic realm="TinyKV", charset="UTF-8""#;

type Response = hyper::Response<String>;

/// The state of the node that answers.
#[derive(Clone)]
pub(super) enum HttpContext {
    /// The node is not running yet, for this reason.
    Starting(watch::Receiver<String>),
    Running(Arc<Shared>),
}

/// The TLS of `metrics-port`.
#[derive(Clone)]
struct Https {
    certificates: Arc<Tls>,
    mode: MetricsTls,
}

impl Https {
    /// Whether a client at this address gets only the health checks over plain HTTP.
    fn is_required_of(&self, client: IpAddr) -> bool {
        self.mode == MetricsTls::Yes || !is_loopback(client)
    }
}

/// The listeners of `metrics-port`.
pub(super) struct HttpServer {
    listeners: Vec<std::net::TcpListener>,
    /// `None` without `metrics-tls`.
    https: Option<Https>,
}

impl HttpServer {
    pub(super) fn new(
        listeners: Vec<std::net::TcpListener>,
        settings: &TlsSettings,
        certificates: &Arc<Tls>,
    ) -> Self {
        let https = settings.serves_https().then(|| Https {
            certificates: Arc::clone(certificates),
            mode: settings.metrics,
        });
        Self { listeners, https }
    }

    /// Answers requests until the current runtime ends.
    pub(super) fn serve(&self, node: &HttpContext) -> std::io::Result<()> {
        for listener in &self.listeners {
            let listener = TcpListener::from_std(listener.try_clone()?)?;
            tokio::spawn(connections::accept(
                listener,
                self.https.clone(),
                node.clone(),
            ));
        }
        Ok(())
    }
}

async fn respond(
    request: &Parts,
    from: SocketAddr,
    node: &HttpContext,
) -> Result<Response, JoinError> {
    let path = request.uri.path();
    // HAProxy checks with OPTIONS by default.
    let is_check = request.method == Method::OPTIONS && health::is_probe(path);
    if !is_check && !matches!(request.method, Method::GET | Method::HEAD) {
        return Ok(line(StatusCode::NOT_FOUND, ELSEWHERE));
    }
    let shared = match node {
        _ if path == "/healthz" => return Ok(line(StatusCode::OK, "the process runs")),
        HttpContext::Starting(reason) => {
            return Ok(line(StatusCode::SERVICE_UNAVAILABLE, &reason.borrow()));
        }
        HttpContext::Running(shared) => shared,
    };
    if path == "/metrics" {
        // Rendering waits for locks, and must not delay probes.
        let shared = Arc::clone(shared);
        let text = tokio::task::spawn_blocking(move || admin::metrics::render(&shared)).await?;
        return Ok(document(PLAIN_TEXT, text));
    }
    if let Some(file) = page::File::at(path) {
        return Ok(match login::check(shared, &request.headers, from).await {
            Ok(()) => file.respond(shared).await,
            Err(advice) => unauthorized(advice),
        });
    }
    Ok(match health::answer(shared, path.as_bytes()).await {
        Some(Ok(text)) => line(StatusCode::OK, &text),
        Some(Err(text)) => line(StatusCode::SERVICE_UNAVAILABLE, &text),
        None => line(StatusCode::NOT_FOUND, ELSEWHERE),
    })
}

/// A response with status 200, and with the headers that every response has.
fn document(content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(body);
    for (name, value) in [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CONTENT_SECURITY_POLICY, SECURITY_POLICY),
    ] {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

fn line(status: StatusCode, text: &str) -> Response {
    let mut response = document(PLAIN_TEXT, format!("{text}\n"));
    *response.status_mut() = status;
    response
}

fn unauthorized(advice: &str) -> Response {
    let mut response = line(StatusCode::UNAUTHORIZED, advice);
    let challenge = HeaderValue::from_static(CHALLENGE);
    response
        .headers_mut()
        .insert(header::WWW_AUTHENTICATE, challenge);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn by_default_only_this_machine_may_omit_tls() {
        let https = Https {
            certificates: Arc::default(),
            mode: MetricsTls::Auto,
        };
        for (client, expected) in [
            ("10.0.0.1", true),
            ("::ffff:10.0.0.1", true),
            ("127.0.0.1", false),
            ("::1", false),
        ] {
            let address = client.parse().expect("an address");
            assert_eq!(https.is_required_of(address), expected, "{client}");
        }
    }
}
