//! `rename-command` in scripts.
//!
//! The directive belongs to one node, but all replicas must run a script alike. So a request with a script carries the renames of its
//! client's node, as far as they concern commands that scripts can call.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};
use commands::table::data_commands;
use storage::level::{Level, RENAMES_IN_SCRIPTS};

use super::OWN;
use crate::framing;

/// The renamed commands. Each is framed like a command: its own name, then its new name, which is empty if it is removed.
#[derive(Clone, Debug, Default)]
pub struct Renames(Bytes);

impl Renames {
    /// From pairs of a command's own name and its new name.
    pub fn new<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let is_callable = |name: &str| {
            data_commands().by_name(name.as_bytes()).is_some() || OWN.iter().any(|it| it.0 == name)
        };
        let mut framed = BytesMut::new();
        for (own, new) in pairs.filter(|(own, _)| is_callable(own)) {
            framing::push(&mut framed, &[own.as_bytes(), new.as_bytes()]);
        }
        Self(framed.freeze())
    }

    /// From the field of a request.
    pub fn of_request(framed: &Bytes) -> Self {
        Self(framed.clone())
    }

    /// The field for a request.
    #[inline]
    pub fn for_request(&self) -> Bytes {
        self.0.clone()
    }

    /// The arguments of a script's call, with the command's own name. The name is empty if the command is removed or has a new name.
    pub(super) fn resolve<'a>(&'a self, args: &'a [&'a [u8]], level: Level) -> Cow<'a, [&'a [u8]]> {
        match args.first().and_then(|name| self.own_name(name, level)) {
            Some(own_name) => Cow::Owned([&[own_name], &args[1..]].concat()),
            None => Cow::Borrowed(args),
        }
    }

    /// `None` if no rename concerns `name`.
    fn own_name(&self, name: &[u8], level: Level) -> Option<&[u8]> {
        if level < RENAMES_IN_SCRIPTS {
            return None;
        }
        let mut own_name = None;
        for pair in framing::iter(&self.0).flatten() {
            match pair[..] {
                [own, new] if !new.is_empty() && new.eq_ignore_ascii_case(name) => {
                    return Some(own);
                }
                [own, _] if own.eq_ignore_ascii_case(name) => own_name = Some(&b""[..]),
                _ => {}
            }
        }
        own_name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_name_wins_over_an_own_name() {
        let pairs = [
            ("get", "set"),
            ("set", "put"),
            ("keys", ""),
            ("config", "hidden"),
        ];
        let renames = Renames::new(pairs.into_iter());
        let own = |name: &str, level| renames.own_name(name.as_bytes(), level);
        for (name, found) in [
            ("SET", Some("get")),
            ("put", Some("set")),
            ("get", Some("")),
            ("keys", Some("")),
            ("del", None),
            ("hidden", None),
            ("", None),
        ] {
            assert_eq!(
                own(name, RENAMES_IN_SCRIPTS),
                found.map(str::as_bytes),
                "{name}"
            );
            assert_eq!(own(name, Level(16)), None);
        }
    }
}
