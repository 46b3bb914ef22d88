//! PFDEBUG: shows the encoding of a HyperLogLog.

use resp::Writer;

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use super::{
    ENCODING_AT, HEADER_BYTES, REGISTERS, Ranks, SPARSE, checked, make_dense, merge_into, sparse,
};
use crate::budget::Budget;

/// PFDEBUG GETREG | DECODE | ENCODING | TODENSE key. GETREG and TODENSE convert a sparse HyperLogLog to a dense one.
pub(super) fn pfdebug(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let budget = Budget::of_txn(ctx.txn);
    let (question, key) = (args.bytes()?, args.bytes()?);
    let Some(object) = ctx.txn.lookup(key)? else {
        return Err(CommandError::reply("ERR The specified key does not exist"));
    };
    let bytes = checked(&object, budget)?;
    let is_sparse = bytes[ENCODING_AT] == SPARSE;
    let asks = |name: &[u8]| question.eq_ignore_ascii_case(name);
    if asks(b"encoding") {
        out.simple(if is_sparse { "sparse" } else { "dense" });
        return Ok(());
    }
    if asks(b"decode") {
        if !is_sparse {
            return Err(CommandError::reply("ERR HLL encoding is not sparse"));
        }
        out.bulk(runs(&bytes[HEADER_BYTES..]).as_bytes());
        return Ok(());
    }
    if !asks(b"getreg") && !asks(b"todense") {
        return Err(CommandError::quoting([
            b"ERR Unknown PFDEBUG subcommand '",
            question,
            b"'",
        ]));
    }
    let mut bytes = bytes.into_owned();
    if is_sparse {
        make_dense(&mut bytes)?;
    }
    if asks(b"todense") {
        out.integer(is_sparse.into());
    } else {
        let mut ranks: Box<Ranks> = Box::new([0; REGISTERS]);
        merge_into(&mut ranks, &bytes)?;
        out.array(REGISTERS);
        ranks.iter().for_each(|rank| out.integer((*rank).into()));
    }
    if is_sparse {
        ctx.txn
            .edit_string(key, |string, edit| string.replace(&bytes, edit))?;
    }
    Ok(())
}

/// Prints sparse runs: `z` and `Z` for zeros in one and two bytes, `v` for a rank. If they are corrupt, prints the readable ones.
fn runs(registers: &[u8]) -> String {
    let words: Vec<String> = sparse::runs(registers)
        .map(|run| match (run.rank, run.bytes) {
            (0, 1) => format!("z:{}", run.registers),
            (0, _) => format!("Z:{}", run.registers),
            (rank, _) => format!("v:{rank},{}", run.registers),
        })
        .collect();
    words.join(" ")
}
