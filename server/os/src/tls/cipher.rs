//! The TLS session of a link, apart from its socket, for a thread without a runtime.

use std::io::{self, BufRead as _, Write};

use bytes::BytesMut;
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::Connection;

use super::TlsLink;

/// Encrypts and decrypts the bytes of one link.
pub struct Cipher(Connection);

impl TlsLink {
    /// Separates the socket from the session.
    pub fn into_parts(self) -> (TcpStream, Cipher) {
        match self.stream {
            TlsStream::Client(stream) => {
                let (socket, session) = stream.into_inner();
                (socket, Cipher(session.into()))
            }
            TlsStream::Server(stream) => {
                let (socket, session) = stream.into_inner();
                (socket, Cipher(session.into()))
            }
        }
    }
}

impl Cipher {
    /// Takes bytes from the socket, and appends the content of all whole records so far to `plain`. The other side's closing alert is
    /// [`io::ErrorKind::UnexpectedEof`].
    pub fn decrypt(&mut self, mut received: &[u8], plain: &mut BytesMut) -> io::Result<()> {
        loop {
            let state = self.0.process_new_packets().map_err(io::Error::other)?;
            let mut reader = self.0.reader();
            while let Ok(chunk @ [_, ..]) = reader.fill_buf() {
                plain.extend_from_slice(chunk);
                let bytes = chunk.len();
                reader.consume(bytes);
            }
            if state.peer_has_closed() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            if received.is_empty() {
                return Ok(());
            }
            self.0.read_tls(&mut received)?;
        }
    }

    /// Encrypts a few bytes, and writes them to `socket`.
    pub fn send(&mut self, plain: &[u8], socket: &mut dyn Write) -> io::Result<()> {
        self.0.writer().write_all(plain)?;
        while self.0.wants_write() {
            self.0.write_tls(socket)?;
        }
        Ok(())
    }
}
