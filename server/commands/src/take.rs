//! The arguments of commands that pop elements.

use super::args::Args;
use super::error::{CommandError, CommandResult};
use super::number::parse_usize;
use super::waiting;

/// The arguments of LMPOP, ZMPOP and their blocking variants: numkeys key [key ...] END [COUNT count].
pub(super) struct Wanted<'a, End> {
    /// Pops from the first of these keys that exists.
    pub(super) keys: &'a [&'a [u8]],
    /// The end to pop from.
    pub(super) end: End,
    /// The most elements to pop.
    pub(super) count: usize,
}

impl<'a, End> Wanted<'a, End> {
    /// Takes all arguments; `end` takes the one that names the end.
    pub(super) fn parse(
        args: &mut Args<'a>,
        end: fn(&mut Args<'a>) -> CommandResult<End>,
    ) -> CommandResult<Self> {
        let keys = positive(args.bytes()?).ok_or(CommandError::NUMKEYS)?;
        if keys >= args.remaining() {
            return Err(CommandError::SYNTAX);
        }
        let keys = args.several(keys)?;
        let end = end(args)?;
        let mut count = 1;
        if args.remaining() > 1 && args.flag("COUNT") {
            count = positive_count(args)?;
        }
        args.finish()?;
        Ok(Self { keys, end, count })
    }

    /// Like [`Self::parse`], for a blocking variant. Also returns the timeout, which comes first but is checked last.
    pub(super) fn parse_blocking(
        args: &mut Args<'a>,
        end: fn(&mut Args<'a>) -> CommandResult<End>,
    ) -> CommandResult<(Self, u64)> {
        args.bytes()?;
        let wanted = Self::parse(args, end)?;
        Ok((wanted, waiting::seconds(&mut Args::new(args.all()))?))
    }
}

fn positive(text: &[u8]) -> Option<usize> {
    parse_usize(text).filter(|number| *number > 0)
}

/// Takes a count of at least 1.
pub(super) fn positive_count(args: &mut Args<'_>) -> CommandResult<usize> {
    positive(args.bytes()?).ok_or(CommandError::reply("ERR count should be greater than 0"))
}

/// Takes the optional count of SPOP, LPOP or ZPOPMIN, which is the last argument.
pub(super) fn optional_count(args: &mut Args<'_>) -> CommandResult<Option<usize>> {
    match args.rest() {
        [] => Ok(None),
        [count] => parse_usize(count)
            .map(Some)
            .ok_or(CommandError::NOT_POSITIVE),
        _ => Err(CommandError::SYNTAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_match_redis() {
        let parse = |words: &str| {
            let args: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
            let wanted = Wanted::parse(&mut Args::new(&args), |args| match args.flag("MIN") {
                true => Ok(()),
                false => Err(CommandError::SYNTAX),
            });
            let wanted = wanted.map(|wanted| (wanted.keys.len(), wanted.count));
            wanted.map_err(|error| error.to_string())
        };
        assert_eq!(parse("zmpop 1 k min"), Ok((1, 1)));
        assert_eq!(parse("zmpop 2 k l MIN count 7"), Ok((2, 7)));
        for numkeys in ["0", "-1", "x"] {
            let refused = parse(&format!("zmpop {numkeys} k min"));
            assert_eq!(refused, Err("ERR numkeys should be greater than 0".into()));
        }
        for count in ["0", "-1", "x"] {
            let refused = parse(&format!("zmpop 1 k min count {count}"));
            assert_eq!(refused, Err("ERR count should be greater than 0".into()));
        }
        for rest in ["3 k min", "1 k", "1 k up", "1 k min count", "1 k min 1"] {
            let refused = parse(&format!("zmpop {rest}"));
            assert_eq!(refused, Err("ERR syntax error".into()), "{rest}");
        }
        let twice = parse("zmpop 1 k min count 1 count 2");
        assert_eq!(twice, Err("ERR syntax error".into()));
    }
}
