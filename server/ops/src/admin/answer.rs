//! Encodes the replies of admin commands.

use bytes::BytesMut;
use commands::args::Args;
use commands::error::CommandResult;
use node::services::{AdminCall, AdminFuture};
use resp::Writer;

/// Answers a command at once.
pub fn now(
    call: AdminCall,
    write: impl FnOnce(&AdminCall, &mut Args<'_>, &mut Writer<'_>) -> CommandResult,
) -> AdminFuture {
    let slices = call.slices();
    let reply = try_encode(&call, |out| write(&call, &mut Args::new(&slices), out));
    Box::pin(std::future::ready(reply))
}

/// Answers a subcommand at once.
pub fn subcommand_now(
    call: AdminCall,
    write: impl FnOnce(&AdminCall, &mut Args<'_>, &mut Writer<'_>) -> CommandResult,
) -> AdminFuture {
    let slices = call.slices();
    let reply = try_encode(&call, |out| {
        write(&call, &mut Args::of_subcommand(&slices), out)
    });
    Box::pin(std::future::ready(reply))
}

/// The reply `OK`.
pub fn ok(call: &AdminCall) -> CommandResult<BytesMut> {
    encode(call, |out| out.ok())
}

/// An integer reply.
pub fn integer(call: &AdminCall, number: u64) -> CommandResult<BytesMut> {
    encode(call, |out| out.integer(number as i64))
}

/// Encodes one reply for the protocol of the call, as a handler's result.
pub fn encode(call: &AdminCall, write: impl FnOnce(&mut Writer<'_>)) -> CommandResult<BytesMut> {
    let mut reply = BytesMut::new();
    write(&mut Writer::new(&mut reply, call.protocol));
    Ok(reply)
}

/// Like [`encode`], if `write` may fail.
pub fn try_encode(
    call: &AdminCall,
    write: impl FnOnce(&mut Writer<'_>) -> CommandResult,
) -> CommandResult<BytesMut> {
    let mut reply = BytesMut::new();
    write(&mut Writer::new(&mut reply, call.protocol))?;
    Ok(reply)
}

pub use commands::script::help_lines as help;
