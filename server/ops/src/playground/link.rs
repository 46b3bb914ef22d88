//! An HTTP proxy that gives the status page one address. A node's own page is down with the node, just when people want to see it.
//!
//! The proxy forwards each request to a node that answers, and that node checks the password. Only the clients of `--chaos` know which
//! writes were acknowledged. So the proxy adds their figures to the response, in a header that the page shows.

use std::cmp::Reverse;
use std::io;
use std::time::Duration;

use anyhow::bail;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response, client, server};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use super::load::LoadStats;
use super::node::{ChildNode, ProbeStatus};
use super::plan::{HOST, PlaygroundPlan, USER};

/// It is fixed, so that a container can publish it.
const PORT: u16 = 8379;

/// The pause after a failed accept, as when no file descriptor is left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A connection is closed if its request, or the body of its response, takes longer.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);

/// After this timeout the proxy tries the next node. The page waits twice as long.
const NODE_LIMIT: Duration = Duration::from_secs(2);

/// A longer request gets status 431.
const MAX_HEAD_BYTES: usize = 32 << 10;

pub(super) struct PlaygroundLink {
    port: u16,
    state: watch::Sender<PlaygroundLinkState>,
}

#[derive(Clone, Default)]
struct PlaygroundLinkState {
    /// The nodes' `metrics-port`s, the best first.
    ports: Vec<u16>,
    load_stats: Option<LoadStats>,
}

impl PlaygroundLink {
    /// Listens on [`PORT`], or on any free port if that one is taken, until the current runtime ends.
    pub(super) async fn open(plan: &PlaygroundPlan) -> io::Result<Self> {
        let listener = match TcpListener::bind((plan.bind, PORT)).await {
            Ok(listener) if !plan.uses(PORT) => listener,
            _ => TcpListener::bind((plan.bind, 0)).await?,
        };
        let port = listener.local_addr()?.port();
        let (state, current) = watch::channel(PlaygroundLinkState::default());
        tokio::spawn(async move {
            loop {
                match listener.accept().await {
                    Ok((browser, _)) => {
                        drop(tokio::spawn(serve(browser, current.borrow().clone())))
                    }
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                }
            }
        });
        Ok(Self { port, state })
    }

    pub(super) fn url(&self, password: &str) -> String {
        format!("http://{USER}:{password}@{HOST}:{}/", self.port)
    }

    /// Ready nodes come first. The leader is not preferred, because it is killed most often.
    pub(super) fn follow(&self, nodes: &[ChildNode], load_stats: Option<LoadStats>) {
        let mut nodes: Vec<_> = nodes.iter().collect();
        nodes.sort_by_key(|node| (node.health() != ProbeStatus::Ready, Reverse(node.health())));
        let ports = nodes.iter().map(|node| node.metrics_port).collect();
        self.state
            .send_replace(PlaygroundLinkState { ports, load_stats });
    }
}

/// Serves one request, and closes the connection.
async fn serve(browser: TcpStream, state: PlaygroundLinkState) {
    let service = service_fn(|request| pass_on(request, &state));
    let connection = server::conn::http1::Builder::new()
        .keep_alive(false)
        .half_close(true)
        .title_case_headers(true)
        .max_buf_size(MAX_HEAD_BYTES)
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_LIMIT)
        .serve_connection(TokioIo::new(browser), service);
    let limit = 2 * REQUEST_LIMIT + NODE_LIMIT * state.ports.len() as u32;
    // The page reports a request that has failed.
    let _ = timeout(limit, connection).await;
}

/// The response of the first node that answers in time. An error closes the connection.
async fn pass_on(
    request: Request<Incoming>,
    state: &PlaygroundLinkState,
) -> anyhow::Result<Response<Incoming>> {
    // The nodes ignore the body.
    let request = request.map(|_| String::new());
    for &port in &state.ports {
        if let Ok(Ok(mut response)) = timeout(NODE_LIMIT, ask(port, request.clone())).await {
            if let Some(figures) = &state.load_stats {
                let value = figures.to_string().try_into()?;
                response.headers_mut().insert("playground-writes", value);
            }
            return Ok(response);
        }
    }
    bail!("no node answers")
}

/// Returns as soon as the head of the node's response has arrived.
async fn ask(port: u16, request: Request<String>) -> anyhow::Result<Response<Incoming>> {
    let node = TokioIo::new(TcpStream::connect((HOST, port)).await?);
    let (mut sender, connection) = client::conn::http1::handshake(node).await?;
    tokio::spawn(timeout(NODE_LIMIT + REQUEST_LIMIT, connection));
    Ok(sender.send_request(request).await?)
}
