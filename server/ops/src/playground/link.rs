//! An HTTP proxy that gives the status page one address. A node's own page is down with the node, just when people want to see it.
//!
//! The proxy forwards each request to a node that answers, and that node checks the password. Only the clients of `--chaos` know which
//! writes were acknowledged. So the proxy adds their figures to the response, in a header that the page shows.

use std::cmp::Reverse;
use std::io;
use std::time::Duration;

use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_buf};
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

/// A longer HTTP head closes the connection.
const MAX_HEAD_BYTES: u64 = 32 << 10;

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
                        drop(tokio::spawn(pass_on(browser, current.borrow().clone())))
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

/// Proxies one request to the first node that answers in time.
async fn pass_on(
    mut browser: TcpStream,
    PlaygroundLinkState { ports, load_stats }: PlaygroundLinkState,
) -> io::Result<()> {
    let request = timeout(REQUEST_LIMIT, read_head(&mut BufReader::new(&mut browser))).await??;
    for port in ports {
        let Ok(Ok((head, mut node))) = timeout(NODE_LIMIT, ask(port, &request)).await else {
            continue;
        };
        let figures = load_stats.map_or(String::new(), |it| format!("Playground-Writes: {it}\r\n"));
        browser
            .write_all(format!("{head}{figures}\r\n").as_bytes())
            .await?;
        timeout(REQUEST_LIMIT, copy_buf(&mut node, &mut browser)).await??;
        break;
    }
    Ok(())
}

/// Returns the head of a node's response, and a reader for its body.
async fn ask(port: u16, request: &str) -> io::Result<(String, BufReader<TcpStream>)> {
    let mut node = BufReader::new(TcpStream::connect((HOST, port)).await?);
    node.write_all(format!("{request}Connection: close\r\n\r\n").as_bytes())
        .await?;
    Ok((read_head(&mut node).await?, node))
}

/// Reads the lines before the first empty one.
async fn read_head(input: &mut (impl AsyncBufRead + Unpin)) -> io::Result<String> {
    let (mut input, mut head) = (input.take(MAX_HEAD_BYTES), String::new());
    loop {
        let start = head.len();
        if input.read_line(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if head[start..].trim().is_empty() {
            head.truncate(start);
            return Ok(head);
        }
    }
}
