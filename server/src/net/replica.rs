//! A connection after SYNC or PSYNC: the copy and the stream go out, and acknowledgements come in.

use std::io::{self, Read as _};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::session::Client;
use bytes::{Buf, BytesMut};
use commands::number::parse_i64;
use futures_util::future::LocalBoxFuture;
use node::client::permissions::until_deliverable;
use node::client::read_ahead::Socket;
use node::client::runner::{note_received, note_sent};
use node::services::Shared;
use ops::admin::sync;
use resp::{Limits, Request, RequestParser};
use state_machine::backlog::BacklogReader;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

/// The time between two keep-alives while the copy is written.
const KEEPALIVE: Duration = Duration::from_secs(1);

const BUFFER_BYTES: usize = 64 << 10;

/// Serves a replica until it has what it asked for, or the link ends.
pub(super) fn serve<'a>(
    shared: &'a Arc<Shared>,
    client: &'a Client,
    socket: &'a mut dyn Socket,
) -> LocalBoxFuture<'a, io::Result<()>> {
    Box::pin(replicate(shared, client, socket))
}

async fn replicate(
    shared: &Arc<Shared>,
    client: &Client,
    socket: &mut dyn Socket,
) -> io::Result<()> {
    let mut beginning = pin!(sync::begin(shared, client));
    let transfer = loop {
        match timeout(KEEPALIVE, &mut beginning).await {
            Ok(Ok(transfer)) => break transfer,
            Ok(Err(error)) => {
                return send(shared, client, socket, format!("-{error}\r\n").as_bytes()).await;
            }
            Err(_) => send(shared, client, socket, b"\n").await?,
        }
    };
    until_deliverable(shared, client, std::future::ready(())).await;
    send(shared, client, socket, transfer.head.as_bytes()).await?;
    if let Some(mut file) = transfer.file {
        // It has just been written, so reading it does not wait for the disk.
        let mut buffer = vec![0; BUFFER_BYTES];
        while let read @ 1.. = file.read(&mut buffer)? {
            timeout(
                replica_timeout(shared),
                send(shared, client, socket, &buffer[..read]),
            )
            .await??;
        }
    }
    let Some(stream) = transfer.stream else {
        return Ok(());
    };
    let address = &client.address.remote;
    tracing::info!("streaming writes to the replica at {address}");
    let (input, mut output) = tokio::io::split(socket);
    // Without a time limit: a replica reads nothing while it loads its copy. `listen` notices one that is gone.
    let sending = async {
        while let Some(bytes) = until_deliverable(shared, client, stream.next()).await {
            send(shared, client, &mut output, &bytes).await?;
        }
        Ok(())
    };
    let ended = tokio::select! {
        ended = sending => ended,
        ended = listen(shared, client, input, &stream) => ended,
    };
    tracing::info!("the link to the replica at {address} has ended");
    ended
}

fn replica_timeout(shared: &Shared) -> Duration {
    Duration::from_secs(shared.store.config.load().replication.timeout_seconds)
}

async fn send(
    shared: &Shared,
    client: &Client,
    output: &mut (impl AsyncWrite + Unpin + ?Sized),
    bytes: &[u8],
) -> io::Result<()> {
    note_sent(shared, client, bytes.len());
    output.write_all(bytes).await?;
    output.flush().await
}

/// Notes acknowledgements until the replica hangs up or falls silent. After SYNC none are expected.
async fn listen(
    shared: &Shared,
    client: &Client,
    mut input: impl AsyncRead + Unpin,
    stream: &BacklogReader,
) -> io::Result<()> {
    let acknowledges = client.replica.lock().resumes.is_some();
    let mut parser = RequestParser::new(Limits {
        query_buffer_limit: BUFFER_BYTES,
        ..Limits::default()
    });
    let (mut buffer, mut request) = (BytesMut::new(), Request::new());
    loop {
        match timeout(replica_timeout(shared), input.read_buf(&mut buffer)).await {
            Ok(Ok(0)) => return Ok(()),
            Ok(received) => note_received(shared, client, received?),
            Err(silent) if acknowledges => return Err(silent.into()),
            Err(_) => continue,
        }
        client.note_activity();
        while let Some(len) = parser
            .parse(&buffer, &mut request)
            .map_err(io::Error::other)?
        {
            if let [_, option, offset, ..] = request.args(&buffer)[..]
                && option.eq_ignore_ascii_case(b"ack")
            {
                stream.acknowledge(parse_i64(offset).unwrap_or(0).max(0) as u64);
            }
            buffer.advance(len);
        }
    }
}
