//! The Redis serialization protocol (RESP2 and RESP3), and nothing else: no commands, no sockets, no runtime.
//!
//! # A request, from bytes to arguments
//!
//! The connection owns one growing read buffer, one [`RequestParser`] and one [`Request`]. [`RequestParser::parse`] is given the bytes that
//! are not yet consumed and returns one of three things:
//!
//! - `Ok(Some(n))`: the first `n` bytes are one request. Its arguments are spans of the buffer, read with [`Request::arg`];
//!   nothing is copied. The caller runs it, drops the `n` bytes and calls again: so pipelining works. A request may be empty
//!   (`*0`, a negative count, an empty line); it has no reply and is skipped.
//! - `Ok(None)`: more bytes are needed. The parser remembers where it stopped, so a large argument that arrives in thousands of reads is
//!   scanned only once. Until the next `Ok(Some(_))` the buffer may only grow at its end.
//! - `Err(ProtocolError)`: the bytes cannot be parsed. The text is the one that Redis sends. Send it and close the connection; the parser
//!   must not be used again.
//!
//! [`Limits`] bounds the resources that a peer can use. An announced count or length reserves nothing. Memory use is a multiple of the
//! bytes that really arrived, and [`Limits::query_buffer_limit`] bounds these bytes.
//!
//! # A reply
//!
//! [`Writer`] appends replies to the connection's output buffer. Callers always speak RESP3 (maps, sets, doubles, booleans);
//! the writer lowers each kind to RESP2 when the connection asked for that, and is the only place that does:
//!
//! | written | RESP3 | RESP2 |
//! |---|---|---|
//! | map of n pairs | `%n` | array of 2n |
//! | set, push of n | `~n`, `>n` | array of n |
//! | double, big number, verbatim text | `,1.5` `(123` `=7…txt:abc` | bulk string |
//! | boolean | `#t` `#f` | integer 1, 0 |
//! | null, null array | `_` | `$-1`, `*-1` |
//! | attribute | `\|n` | nothing |
//!
//! # The client's side
//!
//! [`encode_command`] and [`FrameDecoder`] serve the server where it is a client itself, as in MIGRATE, and the tests. The decoder
//! understands every kind of both versions and yields owned [`Frame`]s. Scalars are decoded by the `redis-protocol` crate.
//!
//! The request path is our own because it hands out spans instead of building frames; `benches/benches/resp.rs` compares the two.
//!
//! Where the protocol's specification (<https://redis.io/docs/latest/develop/reference/protocol-spec/>) has no rule, this crate follows
//! Redis 7.2.
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]
#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)
)]

mod command;
mod double;
mod error;
mod frame;
mod inline;
mod number;
mod request;
mod writer;

pub use command::encode_command;
pub use double::DoubleBuffer;
pub use error::ProtocolError;
pub use frame::{Frame, FrameDecoder, FrameError};
pub use inline::unquote;
pub use request::{Arguments, Limits, Request, RequestParser};
pub use writer::{MapFields, Mark, Protocol, Writer};
