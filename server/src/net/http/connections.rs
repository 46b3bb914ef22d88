//! Accepts connections, and limits their number and their time. hyper speaks HTTP/1 on them.
//!
//! A connection stays open for further requests while there is room. At the limit, a new connection replaces the one that has been idle
//! longest. The last connections are reserved for probes, so neither idle connections nor slow pages keep a probe waiting.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, sleep, timeout};

use super::{HttpContext, health};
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
pub(super) async fn accept(listener: TcpListener, node: HttpContext) {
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
        let (places, node) = (Arc::clone(&places), node.clone());
        let task = tokio::spawn(async move {
            serve(stream, from, &idle, &places, &node).await;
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

async fn serve(
    stream: TcpStream,
    from: SocketAddr,
    idle: &watch::Sender<IdleSince>,
    places: &ConnectionSlots,
    node: &HttpContext,
) {
    let service = service_fn(|request| async move {
        let request = request.into_parts().0;
        let _turn = match health::is_probe(request.uri.path()) {
            true => None,
            false => places.pages.acquire().await.ok(),
        };
        idle.send_replace(None);
        let mut response = super::respond(&request, from, node).await?;
        idle.send_replace(Some(Instant::now()));
        if places.connections.available_permits() == 0 {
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
    tokio::select! {
        // A request that has arrived comes before a time limit.
        biased;
        served = connection => {
            if let Err(error) = served {
                tracing::debug!(%from, %error, "an HTTP connection failed");
            }
        }
        () = overstays(idle.subscribe()) => {}
    }
}

/// Returns when the connection has reached a time limit.
async fn overstays(mut idle_since: watch::Receiver<IdleSince>) {
    while let Ok(Ok(())) = timeout(TIME_LIMIT, idle_since.changed()).await {}
}
