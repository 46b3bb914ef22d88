//! Arrays: strings at unsigned indexes of 64 bits, with gaps, and a cursor for appends.
//!
//! | module | what it holds |
//! |---|---|
//! | `layout`, `leaf`, `edit` | the records of an array |
//! | `read`, `write`, `search`, `aggregate` | the handlers |
//! | `parse`, `pattern`, `meter` | their arguments, regular expressions, and limit of work |
//! | `rdb`, `double` | Redis's encoding |

mod aggregate;
mod docs;
mod double;
mod edit;
mod layout;
mod leaf;
mod meter;
mod parse;
mod pattern;
mod rdb;
mod read;
mod search;
mod write;

use commands::args::QUICK_COUNT;
use commands::context::ReadContext;
use commands::cost::Cost;
use commands::effects::rules;
use commands::error::CommandResult;
use commands::key_specs::{DELETE, READ, UPDATE};
use commands::spec::{DataCommand, Group};
use commands::traits::Time;
use keyspace::dataset::View;
use keyspace::types::Kind;
use keyspace::types::paged::Paged;
use resp::Writer;

use self::layout::Array;
pub(crate) use self::rdb::FORMAT;
use crate::value;

const ARRAY: Group = Group::Paged(Kind::Array);
const SEARCHES: Cost = Cost::EachArgument(read::SEARCH_FUEL);

pub(crate) static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::SET, -4, ARRAY, &[UPDATE], write::set)
        .effects(rules::same)
        .time(Time::LongIf(has_many))
        .deny_oom()
        .fast(),
    DataCommand::write(docs::MSET, -4, ARRAY, &[UPDATE], write::mset)
        .effects(rules::same)
        .cost(SEARCHES)
        .time(Time::LongIf(has_many))
        .deny_oom()
        .fast(),
    DataCommand::write(docs::INSERT, -3, ARRAY, &[UPDATE], write::insert)
        .effects(rules::same)
        .time(Time::LongIf(has_many))
        .deny_oom()
        .fast(),
    DataCommand::write(docs::RING, -4, ARRAY, &[UPDATE], write::ring)
        .effects(rules::same)
        .cost(Cost::Of(write::ring_cost))
        .time(Time::SeldomLong)
        .deny_oom(),
    DataCommand::write(docs::SEEK, 3, ARRAY, &[UPDATE], write::seek)
        .effects(rules::same)
        .fast(),
    DataCommand::write(docs::DEL, -3, ARRAY, &[DELETE], write::del)
        .effects(rules::same)
        .cost(SEARCHES)
        .time(Time::LongIf(has_many))
        .fast(),
    DataCommand::write(docs::DELRANGE, -4, ARRAY, &[DELETE], write::delrange)
        .effects(rules::same)
        .cost(Cost::Of(write::delrange_cost)),
    DataCommand::read(docs::GET, 3, ARRAY, &[READ], read::get).fast(),
    DataCommand::read(docs::MGET, -3, ARRAY, &[READ], read::mget)
        .cost(SEARCHES)
        .time(Time::LongIf(has_many))
        .fast(),
    DataCommand::read(docs::GETRANGE, 4, ARRAY, &[READ], read::getrange),
    DataCommand::read(docs::LASTITEMS, -3, ARRAY, &[READ], read::lastitems),
    DataCommand::read(docs::LEN, 2, ARRAY, &[READ], read::len).fast(),
    DataCommand::read(docs::COUNT, 2, ARRAY, &[READ], read::count).fast(),
    DataCommand::read(docs::NEXT, 2, ARRAY, &[READ], read::next).fast(),
    DataCommand::read(docs::INFO, -2, ARRAY, &[READ], read::info).cost(Cost::Of(read::info_cost)),
    DataCommand::read(docs::SCAN, -4, ARRAY, &[READ], search::scan),
    DataCommand::read(docs::GREP, -6, ARRAY, &[READ], search::grep)
        .cost(Cost::Of(search::grep_cost)),
    DataCommand::read(docs::OP, -5, ARRAY, &[READ], aggregate::op).cost(Cost::Of(aggregate::cost)),
];

fn has_many(args: &[&[u8]]) -> bool {
    args.len() > QUICK_COUNT
}

/// Replies with an integer, or with a big number if the protocol's integers are too small.
fn reply_index(index: u64, out: &mut Writer<'_>) {
    match i64::try_from(index) {
        Ok(index) => out.integer(index),
        Err(_) => out.big_number(itoa::Buffer::new().format(index)),
    }
}

/// Reads the array at `key`. A missing key is an empty array.
fn lookup(
    ctx: &ReadContext<'_>,
    key: &[u8],
    read: &mut dyn FnMut(&Array<'_>) -> CommandResult,
) -> CommandResult {
    match value::lookup(&ctx.view, key, Kind::Array)? {
        Some(value) => read(&Array::new(value.pages())),
        None => read(&Array::new(Paged::default().pages())),
    }
}

/// Inspects the array at `key` for a cost or a write. A missing key gives the default.
fn peek<R: Default>(
    view: &View<'_>,
    key: &[u8],
    inspect: impl FnOnce(Array<'_>) -> CommandResult<R>,
) -> CommandResult<R> {
    match value::peek(view, key, Kind::Array)? {
        Some(value) => inspect(Array::new(value.pages())),
        None => Ok(R::default()),
    }
}
