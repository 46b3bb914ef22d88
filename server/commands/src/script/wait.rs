//! The arguments of WAIT and WAITAOF, which both connections and scripts may call.

use std::time::Duration;

use crate::args::Args;
use crate::error::{CommandError, CommandResult};
use crate::waiting;

/// Parses WAIT: the number of replicas, and the timeout. `None` means no timeout.
pub fn parse_wait(args: &[&[u8]]) -> CommandResult<(i64, Option<Duration>)> {
    let mut args = Args::new(args);
    let wanted = args.int()?;
    Ok((wanted, parse_timeout(&mut args)?))
}

/// Parses WAITAOF: `numlocal` (1 to wait for the leader's disk, else 0), the number of replicas, and the timeout.
pub fn parse_wait_aof(args: &[&[u8]]) -> CommandResult<(u64, i64, Option<Duration>)> {
    let mut args = Args::new(args);
    let local = match args.int()? {
        0 => 0,
        1 => 1,
        _ => return Err(CommandError::out_of_range(0, 1)),
    };
    let wanted = args.int()?;
    if wanted < 0 {
        return Err(CommandError::NOT_POSITIVE);
    }
    Ok((local, wanted, parse_timeout(&mut args)?))
}

fn parse_timeout(args: &mut Args<'_>) -> CommandResult<Option<Duration>> {
    let timeout_ms = waiting::milliseconds(args)?;
    Ok((timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_of_wait() {
        let parsed = |replicas: &str, timeout: &str| {
            parse_wait(&[b"wait", replicas.as_bytes(), timeout.as_bytes()])
                .map_err(|error| error.to_string())
        };
        assert_eq!(parsed("1", "0"), Ok((1, None)));
        assert_eq!(
            parsed("-1", "10"),
            Ok((-1, Some(Duration::from_millis(10))))
        );
        assert_eq!(
            parsed("a", "0"),
            Err("ERR value is not an integer or out of range".into())
        );
        assert_eq!(
            parsed("0", "1.5"),
            Err("ERR timeout is not an integer or out of range".into())
        );
        assert_eq!(parsed("0", "-1"), Err("ERR timeout is negative".into()));
    }

    #[test]
    fn arguments_of_waitaof() {
        let parsed = |words: [&str; 3]| {
            let words = words.map(str::as_bytes);
            let args = [&b"waitaof"[..], words[0], words[1], words[2]];
            parse_wait_aof(&args).map_err(|error| error.to_string())
        };
        assert_eq!(parsed(["1", "2", "0"]), Ok((1, 2, None)));
        let millisecond = Duration::from_millis(1);
        assert_eq!(parsed(["0", "0", "1"]), Ok((0, 0, Some(millisecond))));
        for (words, text) in [
            (
                ["2", "0", "0"],
                "ERR value is out of range, value must between 0 and 1",
            ),
            (
                ["x", "0", "0"],
                "ERR value is not an integer or out of range",
            ),
            (
                ["1", "-1", "0"],
                "ERR value is out of range, must be positive",
            ),
            (["1", "0", "-1"], "ERR timeout is negative"),
        ] {
            assert_eq!(parsed(words), Err(text.into()));
        }
    }
}
