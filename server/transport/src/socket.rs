//! The bytes of a link: plain, or in TLS.

use std::io::{self, IoSlice, Write as _};
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use os::tls::{ChannelBinding, LinkEncryption, TlsLink};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A connection to another node.
pub(crate) enum LinkSocket {
    Plain(TcpStream),
    /// A [`SocketWriter`] may share the cipher.
    Tls(Arc<Mutex<TlsLink>>),
}

impl From<TlsLink> for LinkSocket {
    fn from(link: TlsLink) -> Self {
        Self::Tls(Arc::new(Mutex::new(link)))
    }
}

impl LinkSocket {
    pub(crate) fn encryption(&self) -> LinkEncryption {
        match self {
            Self::Plain(_) => LinkEncryption::None,
            Self::Tls(link) => link.lock().encryption(),
        }
    }

    /// What the proofs of the cluster secret must cover, if nothing else authenticates the TLS connection.
    pub(crate) fn channel_binding(&self) -> Option<ChannelBinding> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(link) => link.lock().channel_binding,
        }
    }

    /// A second handle for writing. `None` if the process has no descriptor left.
    pub(crate) fn writer(&self) -> Option<SocketWriter> {
        Some(match self {
            Self::Plain(stream) => {
                SocketWriter::Plain(stream.as_fd().try_clone_to_owned().ok()?.into())
            }
            Self::Tls(link) => SocketWriter::Tls(Arc::clone(link)),
        })
    }
}

/// Writes to a [`LinkSocket`] from any thread, without blocking.
pub(crate) enum SocketWriter {
    Plain(std::net::TcpStream),
    Tls(Arc<Mutex<TlsLink>>),
}

impl SocketWriter {
    /// Returns how many bytes were taken, and whether all of those have reached the kernel. Unless all of `bytes` have, the caller must wake
    /// the socket's task: it has to flush, and the socket may have forgotten that task's waker.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> (usize, bool) {
        match self {
            Self::Plain(stream) => (stream.write(bytes).unwrap_or(0), true),
            Self::Tls(link) => {
                let (stream, cx) = (
                    &mut link.lock().stream,
                    &mut Context::from_waker(Waker::noop()),
                );
                let Poll::Ready(Ok(count)) = Pin::new(&mut *stream).poll_write(cx, bytes) else {
                    return (0, false);
                };
                let flushed = Pin::new(stream).poll_flush(cx);
                (count, matches!(flushed, Poll::Ready(Ok(()))))
            }
        }
    }
}

impl AsyncRead for LinkSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Tls(link) => Pin::new(&mut link.lock().stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for LinkSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Tls(link) => Pin::new(&mut link.lock().stream).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(link) => Pin::new(&mut link.lock().stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(link) => Pin::new(&mut link.lock().stream).poll_shutdown(cx),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Self::Tls(link) => Pin::new(&mut link.lock().stream).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Tls(link) => link.lock().stream.is_write_vectored(),
        }
    }
}
