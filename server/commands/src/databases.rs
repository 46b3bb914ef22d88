//! The databases that a command names and works on. The directive `databases`, ACL rules and cluster mode limit them.

use smallvec::SmallVec;

use crate::number::parse_i64;

/// Databases among the arguments: the position and the number of each.
pub type Named = SmallVec<(usize, i32), 2>;

/// Returns the error reply for these arguments (the name first), if they are refused.
pub type RefusalFn = fn(&[&[u8]]) -> Option<&'static str>;

/// How a command uses databases. A column of the command table.
#[derive(Clone, Copy, Debug)]
pub struct DbUse {
    /// The databases that these arguments name. The list ends where the command would refuse an argument.
    pub named: fn(&[&[u8]]) -> Named,
    /// The databases that the command works on without naming them.
    pub scope: Scope,
    /// Refuses uses that need a second database. Redis Cluster has only one.
    pub in_cluster: Option<RefusalFn>,
}

/// The databases that a command works on without naming them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// No database.
    None,
    /// The connection's database, if the command works on data at all.
    Selected,
    /// All databases.
    All,
}

impl DbUse {
    /// The default, for most commands.
    pub const PLAIN: Self = Self {
        named: |_| Named::new(),
        scope: Scope::Selected,
        in_cluster: None,
    };
    /// For a command that works on all databases.
    pub const ALL: Self = Self {
        scope: Scope::All,
        ..Self::PLAIN
    };
    /// For SELECT.
    pub const SELECT: Self = Self {
        named: |args| at(args, 1).into_iter().collect(),
        ..Self::PLAIN
    };
    pub(crate) const MOVE: Self = Self {
        named: |args| at(args, 2).into_iter().collect(),
        scope: Scope::Selected,
        in_cluster: Some(|_| Some("ERR MOVE is not allowed in cluster mode")),
    };
    pub(crate) const SWAP: Self = Self {
        // SWAPDB parses both numbers before it checks either.
        named: |args| {
            let both = at(args, 1).zip(at(args, 2));
            both.map_or_else(Named::new, |both| Named::from(<[_; 2]>::from(both)))
        },
        scope: Scope::None,
        in_cluster: Some(|_| Some("ERR SWAPDB is not allowed in cluster mode")),
    };
    pub(crate) const COPY: Self = Self {
        named: named_by_copy,
        scope: Scope::Selected,
        in_cluster: Some(|args| {
            let mut options = args.iter().skip(3);
            let has_db = options.any(|option| option.eq_ignore_ascii_case(b"db"));
            (has_db && options.next() != Some(&&b"0"[..]))
                .then_some("ERR Copying to another database is not allowed in cluster mode")
        }),
    };
}

fn at(args: &[&[u8]], position: usize) -> Option<(usize, i32)> {
    let number = parse_i64(args.get(position)?)?;
    Some((position, i32::try_from(number).ok()?))
}

fn named_by_copy(args: &[&[u8]]) -> Named {
    let (mut found, mut position) = (Named::new(), 3);
    while let Some(option) = args.get(position) {
        let is = |word: &[u8]| option.eq_ignore_ascii_case(word);
        if is(b"replace") {
            position += 1;
        } else if let Some(db) = at(args, position + 1).filter(|_| is(b"db")) {
            found.push(db);
            position += 2;
        } else {
            break;
        }
    }
    found
}
