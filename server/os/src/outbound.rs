//! A blocking connection to a Redis server, for REPLICAOF, MIGRATE, joining a cluster and the playground.

pub mod race;

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{IpAddr, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use resp::{Frame, FrameDecoder};

use super::tls::{ChannelBinding, Tls, reason};

/// How often a waiting reader checks whether it was cancelled.
const TICK: Duration = Duration::from_millis(50);

/// Connecting cannot be cancelled, so it has a limit of its own.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);

const BUFFER_BYTES: usize = 256 << 10;

/// The longest status or error line. Redis sends no longer ones.
const MAX_LINE_BYTES: u64 = 64 << 10;

trait Duplex: Read + Write + Send {}

impl<T: Read + Write + Send> Duplex for T {}

/// An open connection to a Redis server, with or without TLS.
pub struct Outbound<'a> {
    input: BufReader<TimeoutReader<'a>>,
    /// The socket below TLS.
    socket: TcpStream,
}

/// A reader that gives up when the other side has been silent for `timeout`, or when `is_wanted` returns false.
struct TimeoutReader<'a> {
    stream: Box<dyn Duplex>,
    timeout: Duration,
    is_wanted: &'a (dyn Fn() -> bool + Sync),
    /// If false, a read ends after at most one [`TICK`].
    waits: bool,
}

impl Read for TimeoutReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let started = Instant::now();
        loop {
            match self.stream.read(buffer) {
                Ok(0) => return Err(io::Error::other("the server has closed the connection")),
                Err(error) if is_silence(&error) && self.waits => {}
                result => return result,
            }
            if started.elapsed() >= self.timeout || !(self.is_wanted)() {
                return Err(ErrorKind::TimedOut.into());
            }
        }
    }
}

fn is_silence(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

impl<'a> Outbound<'a> {
    /// Connects to the first address of `host` that answers.
    pub fn connect(
        (host, port): (&str, u16),
        tls: Option<&Tls>,
        timeout: Duration,
        is_wanted: &'a (dyn Fn() -> bool + Sync),
    ) -> io::Result<Self> {
        let addresses = (host, port).to_socket_addrs()?;
        let socket = race::connect_blocking(addresses, timeout.min(CONNECT_LIMIT))?;
        socket.set_nodelay(true)?;
        socket.set_write_timeout(Some(timeout))?;
        socket.set_read_timeout(Some(timeout.min(CONNECT_LIMIT)))?;
        let mut stream: Box<dyn Duplex> = match tls {
            Some(tls) => Box::new(tls.dial_blocking(host, socket.try_clone()?)?),
            None => Box::new(socket.try_clone()?),
        };
        // Completes the handshake of TLS.
        stream.flush().map_err(|error| {
            let text = format!("the TLS handshake failed: {}", reason(&error));
            io::Error::new(error.kind(), text)
        })?;
        socket.set_read_timeout(Some(TICK))?;
        let timed_reader = TimeoutReader {
            stream,
            timeout,
            is_wanted,
            waits: true,
        };
        let input = BufReader::with_capacity(BUFFER_BYTES, timed_reader);
        Ok(Self { input, socket })
    }

    /// Continues a plain connection in TLS without certificates. The caller must authenticate the server with the returned binding.
    pub fn start_tls(&mut self) -> io::Result<ChannelBinding> {
        if !self.input.buffer().is_empty() {
            // These bytes would pass for encrypted ones.
            return Err(io::Error::other(
                "the server has sent data before the TLS handshake",
            ));
        }
        let reader = self.input.get_mut();
        self.socket.set_read_timeout(Some(reader.timeout))?;
        let (stream, channel_binding) = Tls::dial_anonymous(self.socket.try_clone()?)?;
        reader.stream = Box::new(stream);
        self.socket.set_read_timeout(Some(TICK))?;
        Ok(channel_binding)
    }

    /// The address from which this process reaches the server.
    pub fn local_ip(&self) -> io::Result<IpAddr> {
        Ok(self.socket.local_addr()?.ip())
    }

    /// Sends a command.
    pub fn send(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut request = BytesMut::new();
        resp::encode_command(args, &mut request);
        self.send_bytes(&request)
    }

    /// Sends bytes as they are.
    pub fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        let stream = &mut self.input.get_mut().stream;
        stream.write_all(bytes)?;
        stream.flush()
    }

    /// Reads a reply of one line; `Err` inside has the text of an error reply. Empty lines are keep-alives, and are skipped.
    pub fn reply(&mut self) -> io::Result<Result<String, String>> {
        loop {
            let mut line = Vec::new();
            (&mut self.input)
                .take(MAX_LINE_BYTES)
                .read_until(b'\n', &mut line)?;
            let text = |bytes| String::from_utf8_lossy(bytes).replace(char::is_control, " ");
            match line.trim_ascii_end() {
                [] => {}
                [b'-', error @ ..] => return Ok(Err(text(error))),
                [b'+' | b':' | b'$', rest @ ..] => return Ok(Ok(text(rest))),
                _ => return Err(io::Error::other("the reply is not in Redis's protocol")),
            }
        }
    }

    /// Sends a command and reads its [`Self::reply`].
    pub fn call(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<Result<String, String>> {
        self.send(args)?;
        self.reply()
    }

    /// Sends a command and reads a reply of any kind. A reply longer than `max_bytes` is an error.
    pub fn exchange(
        &mut self,
        args: &[impl AsRef<[u8]>],
        max_bytes: usize,
    ) -> anyhow::Result<Frame> {
        self.send(args)?;
        let (mut decoder, mut received) = (FrameDecoder::new(), 0);
        loop {
            if let Some(reply) = decoder.next_frame()? {
                return Ok(reply);
            }
            let bytes = self.input.fill_buf()?;
            decoder.push(bytes);
            let len = bytes.len();
            self.input.consume(len);
            received += len;
            anyhow::ensure!(received <= max_bytes, "the reply is too long");
        }
    }

    /// The input that follows the last reply.
    pub fn input(&mut self) -> &mut (impl BufRead + Send + use<'a>) {
        &mut self.input
    }

    /// Waits a moment for bytes, and appends all that have arrived, up to about `limit`. Returns their number.
    pub fn receive(&mut self, into: &mut BytesMut, limit: usize) -> io::Result<usize> {
        self.input.get_mut().waits = false;
        let mut received = 0;
        while received < limit {
            let bytes = match self.input.fill_buf() {
                Ok(bytes) => bytes,
                // Keep the bytes that came before an error. The next call meets the error again.
                Err(error) if is_silence(&error) || received > 0 => break,
                Err(error) => return Err(error),
            };
            into.extend_from_slice(bytes);
            let len = bytes.len();
            self.input.consume(len);
            received += len;
            self.socket.set_nonblocking(true)?;
        }
        self.input.get_mut().waits = true;
        self.socket.set_nonblocking(false)?;
        Ok(received)
    }
}
