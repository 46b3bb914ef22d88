//! Tells a mistyped command or category from one that only TinyKV lacks. A mistyped name would leave a command allowed.

use commands::docs;

use super::{profile, sentinel};

/// What Redis 8.12, Valkey 9.2 and their modules have, and TinyKV may lack.
const OF_OTHER_SERVERS: &str = "@gears @graph @pathhash @ratelimit @triggers \
    acl|delrole acl|digest acl|getrole acl|roles acl|setrole \
    backup backup|abort backup|cleanup backup|help backup|list backup|seal backup|start backup|status \
    bf.debug bitconvert bitroarop bless|help cf.compact cf.debug \
    cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|cancelslotmigrations cluster|delslots cluster|delslotsrange \
    cluster|failover cluster|flushslot cluster|flushslots cluster|forget cluster|getslotmigrations cluster|links cluster|meet \
    cluster|migrateslots cluster|migration cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot \
    cluster|syncslots config|info failover ft.cursor|del ft.cursor|read gcra gcrasetvalue host: json.copy json.count json.debug|help \
    json.debug|memory module|load module|loadex module|unload \
    phdel phget phgetall phmget phmset phpathcount phpathdel phpathexists phpathscan phprefixes phscan phset post \
    sflush stralgo tfcall tfcallasync tfunction trimslots";

/// The beginnings of internal commands of those modules, and of the commands of modules that TinyKV lacks.
const PREFIXES: &str =
    "_ft. ai. ft.debug graph. redisgears_2. rg. search.cluster tfunction| timeseries.";

/// Whether TinyKV, Redis or Valkey has this `command`, `command|subcommand` or `@category`. The name is in lower case.
pub fn exists_anywhere(name: &str) -> bool {
    docs::of(name).is_some()
        || profile::category_bit(name).is_some()
        || sentinel::is_command(name)
        || OF_OTHER_SERVERS.split(' ').any(|known| known == name)
        || PREFIXES.split(' ').any(|prefix| name.starts_with(prefix))
}

/// Whether this word of a user's rules names a command or a category that no server has.
pub(super) fn is_mistyped(word: &[u8]) -> bool {
    let word = String::from_utf8_lossy(word).to_ascii_lowercase();
    let Some(name) = word.strip_prefix(['+', '-']).filter(|name| *name != "@all") else {
        return false;
    };
    let name = match name.split_once('|') {
        // A first argument, as in `+select|0`.
        Some((command, _)) if word.starts_with('+') && !profile::is_container(command) => command,
        _ => name,
    };
    !exists_anywhere(name)
}
