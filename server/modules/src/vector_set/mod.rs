//! Vector sets: named vectors with attributes, searched by cosine similarity.
//!
//! The graph is part of the value, and every replica builds the same one. So nothing is rebuilt after a restart, move or rollback, and a
//! search of a cold set reads only the pages on its way. In return, any change to how links are chosen or walked needs a level.
//!
//! | module | what it holds |
//! |---|---|
//! | `set` | the layout of the header and the pages |
//! | `vector`, `projection` | quantisation and distances; `REDUCE` |
//! | `walk`, `link` | searches of the graph, by [`search::hnsw`]; changes of it |
//! | `filter` | the expressions of `FILTER` |
//! | `write`, `similar`, `read` | the commands. As in Redis, they send no keyspace events |
//! | `rdb` | the way to and from Redis |

mod docs;
mod filter;
mod link;
mod projection;
mod rdb;
mod read;
mod set;
mod similar;
mod vector;
mod walk;
mod write;

use commands::args::Args;
use commands::cost::Cost;
use commands::effects::rules;
use commands::error::{CommandError, CommandResult};
use commands::key_specs::{DELETE, INSPECT, READ, UPDATE};
use commands::spec::{DataCommand, Group};
use commands::traits::Time;
use keyspace::types::Kind;

pub(crate) use self::rdb::FORMAT;

const KIND: Kind = Kind::VectorSet;
const GROUP: Group = Group::Paged(KIND);

pub(crate) static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::VADD, -5, GROUP, &[UPDATE], write::vadd)
        .effects(rules::same)
        .cost(Cost::Of(write::vadd_cost))
        .deny_oom(),
    DataCommand::write(docs::VREM, 3, GROUP, &[DELETE], write::vrem)
        .effects(rules::same)
        .cost(Cost::Of(write::vrem_cost)),
    DataCommand::write(docs::VSETATTR, 4, GROUP, &[UPDATE], write::vsetattr)
        .effects(rules::same)
        .fast(),
    DataCommand::read(docs::VSIM, -4, GROUP, &[READ], similar::vsim).cost(Cost::Of(similar::cost)),
    DataCommand::read(docs::VCARD, 2, GROUP, &[INSPECT], read::vcard).fast(),
    DataCommand::read(docs::VDIM, 2, GROUP, &[INSPECT], read::vdim).fast(),
    DataCommand::read(docs::VINFO, 2, GROUP, &[INSPECT], read::vinfo).fast(),
    DataCommand::read(docs::VISMEMBER, 3, GROUP, &[INSPECT], read::vismember).time(Time::Quick),
    DataCommand::read(docs::VEMB, -3, GROUP, &[READ], read::vemb).fast(),
    DataCommand::read(docs::VGETATTR, 3, GROUP, &[READ], read::vgetattr).fast(),
    DataCommand::read(docs::VLINKS, -3, GROUP, &[READ], read::vlinks)
        .cost(Cost::Of(read::vlinks_cost))
        .fast(),
    DataCommand::read(docs::VRANDMEMBER, -2, GROUP, &[READ], read::vrandmember),
    DataCommand::read(docs::VRANGE, -4, GROUP, &[READ], read::vrange),
];

/// The values that `EF` may have.
const EF_RANGE: (i64, i64) = (1, 1_000_000);

/// Takes `word` and its number, if both come next.
fn option(
    args: &mut Args<'_>,
    word: &str,
    (least, most): (i64, i64),
) -> CommandResult<Option<usize>> {
    if args.remaining() < 2 || !args.flag(word) {
        return Ok(None);
    }
    match args.int() {
        Ok(number) if (least..=most).contains(&number) => Ok(Some(number as usize)),
        _ => Err(CommandError::reply(format!("ERR invalid {word}"))),
    }
}
