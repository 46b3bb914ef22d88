//! Chooses the edition of Lua that runs a script, and caches the compiled code for each edition.
//!
//! The edition follows from the level in force, so all replicas switch at the same entry.

use std::sync::OnceLock;

use keyspace::dataset::Program;
use lua::Edition;
use storage::level::{Level, REDIS_8, REDIS_8_12};

use crate::error::CommandResult;

/// The edition in which sources are compiled at this level. The second one only runs libraries that fail in the third: see [`compiled`].
pub const fn edition(level: Level) -> Edition {
    if level.0 >= REDIS_8_12.0 {
        Edition::Fourth
    } else if level.0 >= REDIS_8.0 {
        Edition::Third
    } else {
        Edition::First
    }
}

/// The compiled form of a source, for each edition. Boxed, because most stay empty.
struct ByEdition<T>([OnceLock<Box<T>>; Edition::ALL.len()]);

fn slot<T: Send + Sync + 'static>(program: &Program, edition: Edition) -> &OnceLock<Box<T>> {
    let made = program.made(|_| ByEdition::<T>(Default::default()));
    &made.0[edition as usize]
}

/// Caches the freshly compiled form of a program's source.
pub(super) fn keep<T: Send + Sync + 'static>(program: &Program, edition: Edition, compiled: T) {
    slot(program, edition).get_or_init(|| Box::new(compiled));
}

/// A program that the Region keeps, compiled when it is first needed.
///
/// A library that was loaded in an earlier edition may fail in a later one, for example if it checks the version. It then stays in the
/// newest edition in which it loads, on every replica.
///
/// # Panics
/// If it compiles in no edition. That is a bug: it was compiled before it was kept.
pub(super) fn compiled<T: Send + Sync + 'static>(
    program: &Program,
    edition: Edition,
    compile: impl Fn(&[u8], Edition) -> CommandResult<T>,
) -> &T {
    slot(program, edition).get_or_init(|| {
        let earlier = Edition::ALL[..edition as usize].iter().rev();
        earlier
            .fold(compile(&program.source, edition), |made, earlier| {
                made.or_else(|_| compile(&program.source, *earlier))
            })
            .map(Box::new)
            .unwrap_or_else(|error| panic!("a source that was kept does not compile: {error}"))
    })
}
