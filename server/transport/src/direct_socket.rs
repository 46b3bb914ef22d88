//! A link's socket outside of any runtime, so that any thread can read it. No call blocks.

use std::io::{self, ErrorKind, Write as _};
use std::net::TcpStream;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;

use bytes::BytesMut;
use os::tls::Cipher;
use rustix::io::{Errno, read};

use crate::socket::LinkSocket;

/// The most encrypted bytes that one system call reads.
const ENCRYPTED_BYTES: usize = 64 * 1024;

/// A connection to another node, plain or in TLS.
pub(crate) struct DirectSocket {
    socket: TcpStream,
    /// The session, and the buffer for its encrypted input.
    tls: Option<(Cipher, BytesMut)>,
}

/// The result of one read.
#[derive(Clone, Copy)]
pub(crate) struct Received {
    pub(crate) bytes: usize,
    /// The socket had no more input. The end of the input may still be waiting.
    pub(crate) is_all: bool,
}

impl DirectSocket {
    /// Takes an accepted socket out of its runtime.
    pub(crate) fn new(socket: LinkSocket) -> io::Result<Self> {
        let (socket, tls) = match socket {
            LinkSocket::Plain(socket) => (socket, None),
            LinkSocket::Tls(link) => {
                let link = Arc::into_inner(link).expect("only a dialer has a second writer");
                let (socket, cipher) = link.into_inner().into_parts();
                let buffer = BytesMut::with_capacity(ENCRYPTED_BYTES);
                (socket, Some((cipher, buffer)))
            }
        };
        let socket = socket.into_std()?;
        Ok(Self { socket, tls })
    }

    /// Appends input to `plain`, which must have room. The end of the input is [`ErrorKind::UnexpectedEof`].
    pub(crate) fn read(&mut self, plain: &mut BytesMut) -> io::Result<Received> {
        let Some((cipher, encrypted)) = &mut self.tls else {
            return receive(&self.socket, plain);
        };
        encrypted.clear();
        let received = receive(&self.socket, encrypted);
        cipher.decrypt(encrypted, plain)?;
        received
    }

    /// Writes a few bytes. It fails if the other side has not read for so long that they do not fit.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.tls {
            Some((cipher, _)) => cipher.send(bytes, &mut self.socket),
            None => self.socket.write_all(bytes),
        }
    }
}

impl AsRawFd for DirectSocket {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }
}

#[expect(
    unsafe_code,
    reason = "zeroing the buffer would cost more than a small read"
)]
fn receive(socket: &TcpStream, buffer: &mut BytesMut) -> io::Result<Received> {
    let room = buffer.capacity() - buffer.len();
    let bytes = match read(socket, buffer.spare_capacity_mut()) {
        Ok(([], _)) => return Err(ErrorKind::UnexpectedEof.into()),
        Ok((filled, _)) => filled.len(),
        Err(Errno::WOULDBLOCK) => 0,
        Err(error) => return Err(error.into()),
    };
    // SAFETY: `read` has initialised that many bytes after the end.
    unsafe { buffer.set_len(buffer.len() + bytes) };
    let is_all = bytes < room;
    Ok(Received { bytes, is_all })
}
