//! Accepts connections, and limits their number and their time. hyper speaks HTTP/1 on them.
//!
//! A connection stays open for further requests while there is room. At the limit, a new connection replaces the one that has been idle
//! longest. The last connections are reserved for probes, so neither idle connections nor slow pages keep a probe waiting.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use os::tls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, sleep, timeout};

use super::{HttpContext, Https, NEEDS_TLS, health, line};
use crate::net::listener;

/// A longer request gets status 431.
const MAX_REQUEST_BYTES: usize = 32 << 10;

/// A request with more headers gets status 431. Proxies add many.
const MAX_HEADERS: usize = 1000;

/// Connections that are served at once. Further ones wait until one is idle.
const MAX_CONNECTIONS: usize = 16;

/// Responses other than probes that are made at once. Further requests wait, and their connections count as idle.
const MAX_PAGES: usize = 12;

/// The longest time to make a response, and the longest time from then until the next request is complete.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// A connection has this long for its request, however many others wait.
const LEAST_IDLE_TIME: Duration = Duration::from_millis(20);

/// Since when a connection is idle; `None` while a response is made.
type IdleSince = Option<Instant>;

/// The limits on one listener's connections and pages.
struct ConnectionSlots {
    connections: Arc<Semaphore>,
    pages: Semaphore,
}

/// A connection that is being served.
struct OpenConnection {
    idle_since: watch::Receiver<IdleSince>,
    task: JoinHandle<()>,
}

/// Serves the connections of `listener` until the runtime ends.
pub(super) async fn accept(listener: TcpListener, https: Option<Https>, node: HttpContext) {
    let places = Arc::new(ConnectionSlots {
        connections: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
        pages: Semaphore::new(MAX_PAGES),
    });
    let mut open: Vec<OpenConnection> = Vec::new();
    loop {
        let (stream, from) = listener::next_connection(&listener).await;
        let place = loop {
            open.retain(|it| !it.task.is_finished());
            match Arc::clone(&places.connections).try_acquire_owned() {
                Ok(place) => break place,
                Err(_) => make_room(&mut open).await,
            }
        };
        let (idle, idle_since) = watch::channel(Some(Instant::now()));
        let (places, node, https) = (Arc::clone(&places), node.clone(), https.clone());
        let task = tokio::spawn(async move {
            let connection = HttpConnection {
                from,
                idle: &idle,
                places: &places,
                node: &node,
            };
            tokio::select! {
                // A request that has arrived comes before a time limit.
                biased;
                served = connection.serve(stream, https.as_ref()) => {
                    if let Err(error) = served {
                        tracing::debug!(%from, %error, "an HTTP connection failed");
                    }
                }
                () = overstays(idle.subscribe()) => {}
            }
            drop(place);
        });
        open.push(OpenConnection { idle_since, task });
    }
}

/// Closes the connection that has been idle longest, or else waits a moment.
async fn make_room(open: &mut Vec<OpenConnection>) {
    let idle = open.iter().enumerate();
    let idle = idle.filter_map(|(at, it)| Some(((*it.idle_since.borrow())?, at)));
    let longest = idle.min();
    match longest {
        Some((since, at)) if since.elapsed() >= LEAST_IDLE_TIME => {
            let closed = open.swap_remove(at).task;
            closed.abort();
            // Its permit is free once it has ended.
            let _ = closed.await;
        }
        _ => sleep(LEAST_IDLE_TIME / 4).await,
    }
}

/// What the requests of one connection share.
#[derive(Clone, Copy)]
struct HttpConnection<'c> {
    from: SocketAddr,
    idle: &'c watch::Sender<IdleSince>,
    places: &'c ConnectionSlots,
    node: &'c HttpContext,
}

impl HttpConnection<'_> {
    async fn serve(self, stream: TcpStream, https: Option<&Https>) -> anyhow::Result<()> {
        let Some(https) = https else {
            return self.serve_requests(stream, false).await;
        };
        let mut first = [0];
        stream.peek(&mut first).await?;
        match first {
            [tls::FIRST_BYTE] => {
                let stream = https.certificates.accept_https(stream).await?;
                self.serve_requests(stream, false).await
            }
            _ => {
                let only_probes = https.is_required_of(self.from.ip());
                self.serve_requests(stream, only_probes).await
            }
        }
    }

    async fn serve_requests(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        only_probes: bool,
    ) -> anyhow::Result<()> {
        let service = service_fn(|request| async move {
            let request = request.into_parts().0;
            let _turn = match health::is_probe(request.uri.path()) {
                true => None,
                false if only_probes => return Ok(line(StatusCode::BAD_REQUEST, NEEDS_TLS)),
                false => self.places.pages.acquire().await.ok(),
            };
            self.idle.send_replace(None);
            let mut response = super::respond(&request, self.from, self.node).await?;
            self.idle.send_replace(Some(Instant::now()));
            if self.places.connections.available_permits() == 0 {
                // A busy client is never idle, and must take turns too.
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(CONNECTION, close);
            }
            Ok::<_, JoinError>(response)
        });
        let connection = http1::Builder::new()
            .max_buf_size(MAX_REQUEST_BYTES)
            .max_headers(MAX_HEADERS)
            // `overstays` limits the time.
            .header_read_timeout(None)
            // Simple probes send odd headers, close their side after the request, or compare the response as text.
            .ignore_invalid_headers(true)
            .half_close(true)
            .title_case_headers(true)
            .auto_date_header(false)
            .serve_connection(TokioIo::new(stream), service);
        Ok(connection.await?)
    }
}

/// Returns when the connection has reached a time limit.
async fn overstays(mut idle_since: watch::Receiver<IdleSince>) {
    while let Ok(Ok(())) = timeout(TIME_LIMIT, idle_since.changed()).await {}
}
