//! Accepts connections, and limits their number and their time. hyper speaks HTTP/1 on them.
//!
//! A connection stays open for further requests while there is room. Once all places are taken, idle connections are closed, so that they
//! cannot keep a probe waiting.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinError;
use tokio::time::{Instant, timeout};

use crate::dispatch::Shared;
use crate::net::listener;

/// A longer request gets status 431.
const MAX_REQUEST_BYTES: usize = 32 << 10;

/// A request with more headers gets status 431. Proxies add many.
const MAX_HEADERS: usize = 1000;

/// Connections that are served at once. Further ones wait.
const MAX_CONNECTIONS: usize = 16;

/// The longest time to make a response, and the longest time from then until the next request is complete.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// The longest wait for a request while all places are taken. A probe of Kubernetes waits one second by default.
const CROWDED_TIME_LIMIT: Duration = Duration::from_millis(200);

/// The places for connections on one listener.
struct Places {
    free: Arc<Semaphore>,
    /// How often the last place was taken. Idle connections close together, and all but the first would find a place free.
    fillings: AtomicU64,
}

impl Places {
    fn are_taken(&self) -> bool {
        self.free.available_permits() == 0
    }

    fn fillings(&self) -> u64 {
        self.fillings.load(Ordering::Relaxed)
    }
}

/// Serves the connections of `listener` until the runtime ends.
pub(super) async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let places = Arc::new(Places {
        free: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
        fillings: AtomicU64::new(0),
    });
    loop {
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                listener::out_of_files(&error).await;
                continue;
            }
        };
        let Ok(place) = Arc::clone(&places.free).acquire_owned().await else {
            return;
        };
        if places.are_taken() {
            places.fillings.fetch_add(1, Ordering::Relaxed);
        }
        let (places, shared) = (Arc::clone(&places), Arc::clone(&shared));
        tokio::spawn(async move {
            serve(stream, from, &places, &shared).await;
            drop(place);
        });
    }
}

async fn serve(stream: TcpStream, from: SocketAddr, places: &Places, shared: &Arc<Shared>) {
    let (answering, is_answering) = watch::channel(false);
    let answering = &answering;
    let service = service_fn(|request| async move {
        answering.send_replace(true);
        let mut response = super::respond(&request.into_parts().0, from, shared).await?;
        answering.send_replace(false);
        if places.are_taken() {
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
        () = overstays(is_answering, places) => {}
    }
}

/// Returns when the connection has reached a time limit.
async fn overstays(mut is_answering: watch::Receiver<bool>, places: &Places) {
    let mut since = Instant::now();
    while since.elapsed() < TIME_LIMIT {
        let fillings = places.fillings();
        let change = timeout(CROWDED_TIME_LIMIT, is_answering.changed()).await;
        let was_crowded = places.are_taken() || places.fillings() != fillings;
        if matches!(change, Ok(Ok(()))) {
            since = Instant::now();
        } else if was_crowded && !*is_answering.borrow() {
            return;
        }
    }
}
