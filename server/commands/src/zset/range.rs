//! Ranges of members: ZRANGE ZRANGEBYSCORE ZRANGEBYLEX ZREVRANGE ZREVRANGEBYSCORE ZREVRANGEBYLEX ZRANGESTORE.

use keyspace::dataset::{Object, View};
use resp::Writer;

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::CommandResult;
use super::super::reply::write_header;
use super::query::{By, Form, Query};
use super::{store, write_pair, zset};

/// ZRANGE
pub(super) const ANY: Form = Form {
    by: None,
    reverse: None,
    scores: true,
};
/// ZRANGESTORE
pub(super) const STORED: Form = Form {
    scores: false,
    ..ANY
};
pub(super) const RANKS_BACKWARDS: Form = fixed(By::Rank, true);
pub(super) const SCORES: Form = fixed(By::Score, false);
pub(super) const SCORES_BACKWARDS: Form = fixed(By::Score, true);
pub(super) const MEMBERS: Form = fixed(By::Member, false);
pub(super) const MEMBERS_BACKWARDS: Form = fixed(By::Member, true);

const fn fixed(by: By, reverse: bool) -> Form {
    Form {
        by: Some(by),
        reverse: Some(reverse),
        scores: true,
    }
}

/// - ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]
/// - ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]
/// - ZRANGEBYLEX key min max [LIMIT offset count]
/// - ZREVRANGE key start stop [WITHSCORES]
/// - ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]
/// - ZREVRANGEBYLEX key max min [LIMIT offset count]
pub(super) fn answer(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    form: Form,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let query = Query::parse(args, form)?;
    let Some(object) = ctx.view.lookup(key)? else {
        out.array(0);
        return Ok(());
    };
    let set = zset(&object)?;
    let members = set.range(query.ranks(set));
    if ctx.defers(object.work(members.len())) {
        return Ok(());
    }
    write_header(members.len(), query.with_scores, out);
    if query.reverse {
        for pair in members.rev() {
            write_pair(pair, query.with_scores, out);
        }
    } else {
        for pair in members {
            write_pair(pair, query.with_scores, out);
        }
    }
    Ok(())
}

/// ZRANGESTORE destination source min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]
pub(super) fn zrangestore(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (destination, source) = (args.bytes()?, args.bytes()?);
    let query = Query::parse(args, STORED)?;
    let mut members = Vec::new();
    if let Some(object) = ctx.txn.lookup(source)? {
        let set = zset(&object)?;
        let range = set.range(query.ranks(set));
        members.extend(range.map(|(member, score)| (score, member.to_vec())));
    }
    store(ctx, destination, &members, "zrangestore", out)
}

/// The members that ZRANGESTORE stores.
pub(super) fn count_stored(
    _: &View<'_>,
    object: &Object<'_>,
    args: &mut Args<'_>,
) -> CommandResult<usize> {
    Ok(Query::parse(args, STORED)?.ranks(zset(object)?).len())
}
