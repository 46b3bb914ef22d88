//! Connects to whichever address of a host answers first (Happy Eyeballs, RFC 8305). An address that drops packets only delays the next one.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How long an attempt runs alone before the next address is tried too.
const HEAD_START: Duration = Duration::from_millis(250);

/// Gives each address `limit` to answer. If all fail, a timeout outranks other errors: the host may be alive at the silent address.
pub async fn connect(
    addresses: impl IntoIterator<Item = SocketAddr>,
    limit: Duration,
) -> io::Result<TcpStream> {
    let mut waiting = alternating(addresses).into_iter();
    let mut attempts = JoinSet::new();
    let mut failure = io::Error::new(ErrorKind::NotFound, "the host name has no address");
    loop {
        if let Some(address) = waiting.next() {
            attempts.spawn(attempt(address, limit));
        }
        let ended = tokio::select! {
            ended = attempts.join_next() => ended,
            () = sleep(HEAD_START), if waiting.len() > 0 => continue,
        };
        match ended.transpose()? {
            Some(Ok(stream)) => return Ok(stream),
            Some(Err(error)) if failure.kind() != ErrorKind::TimedOut => failure = error,
            Some(Err(_)) => {}
            None => return Err(failure),
        }
    }
}

/// Like [`connect`], for a blocking socket.
pub(super) fn connect_blocking(
    addresses: impl IntoIterator<Item = SocketAddr> + Send,
    limit: Duration,
) -> io::Result<std::net::TcpStream> {
    let race = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let stream = runtime.block_on(connect(addresses, limit))?.into_std()?;
        stream.set_nonblocking(false)?;
        Ok(stream)
    };
    // The caller's thread may be running a runtime already.
    std::thread::scope(|scope| {
        let ended = std::thread::Builder::new()
            .spawn_scoped(scope, race)?
            .join();
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

async fn attempt(address: SocketAddr, limit: Duration) -> io::Result<TcpStream> {
    let connected = timeout(limit, TcpStream::connect(address)).await;
    connected.unwrap_or_else(|_| {
        let text = format!("no answer to the connection request in {limit:?}");
        Err(io::Error::new(ErrorKind::TimedOut, text))
    })
}

/// Keeps the resolver's order, but lets IPv6 and IPv4 take turns, because a firewall often drops one of them entirely.
fn alternating(addresses: impl IntoIterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut counts = [0_usize; 2];
    let ranked = addresses.into_iter().map(|address| {
        let count = &mut counts[usize::from(address.is_ipv6())];
        *count += 1;
        (*count, address)
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address).collect()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use socket2::{Domain, Socket, Type};

    use super::*;

    /// A bound port, which refuses connections until it listens.
    fn bound() -> (Socket, SocketAddr) {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        socket.bind(&any_port.into()).expect("a port");
        let address = socket.local_addr().expect("bound").as_socket();
        (socket, address.expect("an IP address"))
    }

    /// A port that drops connection requests, because its queue is full.
    fn silent() -> (impl Sized, SocketAddr) {
        let (socket, address) = bound();
        socket.listen(1).expect("it listens");
        let queued = std::iter::from_fn(|| TcpStream::connect_timeout(&address, HEAD_START).ok());
        ((socket, queued.collect::<Vec<_>>()), address)
    }

    #[tokio::test]
    async fn silent_and_refusing_addresses_do_not_hide_one_that_answers() {
        let ((_full, silent), (_closed, refusing)) = (silent(), bound());
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let good = listener.local_addr().expect("bound");
        let (addresses, for_ever) = ([silent, refusing, silent, good], Duration::from_secs(3600));
        let connected = timeout(Duration::from_secs(30), connect(addresses, for_ever)).await;
        let stream = connected.expect("the last is tried").expect("it answers");
        assert_eq!(stream.peer_addr().expect("connected"), good);
        let stream = connect_blocking(addresses, for_ever).expect("it answers");
        assert_eq!(stream.peer_addr().expect("connected"), good);
    }

    #[tokio::test]
    async fn a_host_with_a_silent_address_does_not_count_as_refusing() {
        let ((_full, silent), (_closed, refusing)) = (silent(), bound());
        for (addresses, limit, expected) in [
            (vec![silent, refusing], HEAD_START / 5, ErrorKind::TimedOut),
            (vec![refusing, silent], HEAD_START / 5, ErrorKind::TimedOut),
            (
                vec![refusing],
                Duration::from_secs(30),
                ErrorKind::ConnectionRefused,
            ),
            (vec![], HEAD_START, ErrorKind::NotFound),
        ] {
            let error = connect(addresses, limit).await.expect_err("none answers");
            assert_eq!(error.kind(), expected);
        }
    }

    #[test]
    fn the_address_families_take_turns() {
        let parse = |all: [&str; 5]| all.map(|it| it.parse::<SocketAddr>().expect("an address"));
        let given = [
            "[::1]:1",
            "[::1]:2",
            "[::1]:3",
            "127.0.0.1:4",
            "127.0.0.1:5",
        ];
        let tried = [
            "[::1]:1",
            "127.0.0.1:4",
            "[::1]:2",
            "127.0.0.1:5",
            "[::1]:3",
        ];
        assert_eq!(alternating(parse(given)), parse(tried));
    }
}
