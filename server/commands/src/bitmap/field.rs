//! Integers inside a string: BITFIELD BITFIELD_RO.

use std::ops::Range;

use keyspace::types::{Edit, StringRef, StringValue};
use resp::Writer;

use super::super::args::{Args, is_one_of};
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::super::key_specs::{KeyFlags, KeySpec, MODIFY, READ};
use super::overflow::{Overflow, Width};
use super::{bits, offset};
use crate::string::reserve_edit;

/// BITFIELD writes its key only with SET or INCRBY.
pub(super) const KEY: KeySpec = MODIFY
    .depending(key_flags)
    .notes("RO and access when all subcommands are GET");

fn key_flags(args: &[&[u8]]) -> KeyFlags {
    let mut options = args.iter().skip(2);
    let writes = options.any(|arg| is_one_of(arg, &["SET", "INCRBY"]));
    if writes { MODIFY.flags } else { READ.flags }
}

/// One subcommand.
struct Step {
    width: Width,
    /// Position of its first bit.
    at: usize,
    action: Action,
}

enum Action {
    Get,
    Set(i64, Overflow),
    Increment(i64, Overflow),
}

impl Step {
    /// The string length that this subcommand needs for writing.
    fn needed(&self) -> usize {
        match self.action {
            Action::Get => 0,
            Action::Set(..) | Action::Increment(..) => {
                (self.at + self.width.bits as usize).div_ceil(8)
            }
        }
    }

    /// The bytes in which the field lies, at most nine.
    fn bytes(&self) -> Range<usize> {
        self.at / 8..(self.at + self.width.bits as usize).div_ceil(8)
    }

    /// Returns the field's bytes as a range and as one number, and how many bits of that number follow the field.
    fn window(&self, string: StringRef<'_>) -> (Range<usize>, u128, usize) {
        let bytes = self.bytes();
        let byte = |at| u128::from(string.byte(at).unwrap_or(0));
        let window = bytes.clone().fold(0, |window, at| window << 8 | byte(at));
        let after = bytes.end * 8 - self.at - self.width.bits as usize;
        (bytes, window, after)
    }

    /// As many ones as the field has bits.
    fn ones(&self) -> u128 {
        (1 << self.width.bits) - 1
    }

    fn read(&self, string: StringRef<'_>) -> i64 {
        let (_, window, after) = self.window(string);
        self.width.value((window >> after & self.ones()) as u64)
    }

    fn write(&self, string: &mut StringValue, value: i64, edit: &mut Edit<'_>) {
        let (bytes, window, after) = self.window(string.as_ref());
        let others = window & !(self.ones() << after);
        let window = others | (value as u128 & self.ones()) << after;
        let window = window.to_be_bytes();
        let first = window.len() - bytes.len();
        string.write(bytes.start, &window[first..], edit);
    }

    /// Runs the subcommand and returns its reply. `None` if it failed with an overflow.
    fn run(&self, string: &mut StringValue, edit: &mut Edit<'_>) -> Option<i64> {
        let old = self.read(string.as_ref());
        match self.action {
            Action::Get => Some(old),
            Action::Set(value, overflow) => {
                let value = self.width.fit(self.width.argument(value), overflow)?;
                self.write(string, value, edit);
                Some(old)
            }
            Action::Increment(by, overflow) => {
                let value = self.width.fit(i128::from(old) + i128::from(by), overflow)?;
                self.write(string, value, edit);
                Some(value)
            }
        }
    }
}

fn parse(args: &mut Args<'_>, read_only: bool) -> CommandResult<Vec<Step>> {
    let mut steps = Vec::new();
    let mut overflow = Overflow::Wrap;
    while !args.is_empty() {
        // A subcommand with too few arguments is a syntax error, whichever it is.
        if args.flag("GET") && args.remaining() >= 2 {
            let (width, at) = place(args)?;
            steps.push(Step {
                width,
                at,
                action: Action::Get,
            });
        } else if args.flag("SET") && args.remaining() >= 3 {
            let (width, at) = place(args)?;
            let action = Action::Set(args.int()?, overflow);
            steps.push(Step { width, at, action });
        } else if args.flag("INCRBY") && args.remaining() >= 3 {
            let (width, at) = place(args)?;
            let action = Action::Increment(args.int()?, overflow);
            steps.push(Step { width, at, action });
        } else if args.flag("OVERFLOW") && !args.is_empty() {
            overflow = parse_overflow(args)?;
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    let writes = steps.iter().any(|step| !matches!(step.action, Action::Get));
    if read_only && writes {
        return Err(CommandError::reply(
            "ERR BITFIELD_RO only supports the GET subcommand",
        ));
    }
    Ok(steps)
}

/// The bytes from the first field to the last one. `None` if the arguments are invalid or name no field.
pub(super) fn span(args: &mut Args<'_>) -> Option<Range<usize>> {
    let steps = parse(args, false).ok()?;
    let spans = steps.iter().map(Step::bytes);
    spans.reduce(|all, own| all.start.min(own.start)..all.end.max(own.end))
}

fn parse_overflow(args: &mut Args<'_>) -> CommandResult<Overflow> {
    if args.flag("WRAP") {
        Ok(Overflow::Wrap)
    } else if args.flag("SAT") {
        Ok(Overflow::Saturate)
    } else if args.flag("FAIL") {
        Ok(Overflow::Fail)
    } else {
        Err(CommandError::reply("ERR Invalid OVERFLOW type specified"))
    }
}

/// Takes a type and an offset.
fn place(args: &mut Args<'_>) -> CommandResult<(Width, usize)> {
    let width = Width::parse(args.bytes()?).ok_or(CommandError::reply(
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
    ))?;
    Ok((width, offset(args.bytes()?, Some(width.bits))?))
}

fn reply(replies: &[Option<i64>], out: &mut Writer<'_>) {
    out.array(replies.len());
    for reply in replies {
        match reply {
            Some(value) => out.integer(*value),
            None => out.null(),
        }
    }
}

/// BITFIELD_RO key [GET type offset ...]
pub(super) fn bitfield_ro(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let steps = parse(args, true)?;
    let object = ctx.view.lookup(key)?;
    let string = bits(object.as_ref())?;
    let replies: Vec<_> = steps.iter().map(|step| Some(step.read(string))).collect();
    reply(&replies, out);
    Ok(())
}

/// BITFIELD key [GET type offset | [OVERFLOW WRAP | SAT | FAIL] SET type offset value | INCRBY type offset increment ...]
pub(super) fn bitfield(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let steps = parse(args, false)?;
    let needed = steps.iter().map(Step::needed).max().unwrap_or(0);
    let len = {
        let object = ctx.txn.lookup(key)?;
        let string = bits(object.as_ref())?;
        if needed == 0 {
            let replies: Vec<_> = steps.iter().map(|step| Some(step.read(string))).collect();
            reply(&replies, out);
            return Ok(());
        }
        string.len()
    };
    let places = steps.iter().filter(|step| step.needed() > 0).count();
    reserve_edit(ctx, key, len, needed, places)?;
    // As in Redis, the string grows to hold the field even if an overflow prevents the write.
    let (replies, changed) = ctx.txn.edit_string(key, |string, edit| {
        let mut changed = string.as_ref().len() < needed;
        string.grow(needed, edit);
        let replies: Vec<_> = steps
            .iter()
            .map(|step| {
                let old = step.read(string.as_ref());
                let reply = step.run(string, edit);
                changed |= step.read(string.as_ref()) != old;
                reply
            })
            .collect();
        let written = steps
            .iter()
            .zip(&replies)
            .any(|(step, reply)| step.needed() > 0 && reply.is_some());
        (replies, changed && written)
    })?;
    if changed {
        ctx.txn.notify("setbit", key);
    }
    reply(&replies, out);
    Ok(())
}
