//! The framing of `Request.commands`: for each command `u32` number of arguments, then for each argument `u32` length and
//! bytes, all little endian. Made for one pass without allocation; the entry's checksum is the engine's.

use bytes::{BufMut, Bytes, BytesMut};

/// The longest request, in bytes. Its entry must fit a frame between nodes, also on older versions: a gigabyte, overhead included. A larger
/// entry could never leave the leader, and the cluster would stall. The limit also keeps each entry and each value far below 4 GB, the
/// largest length that the disk format can hold.
pub const MAX_BYTES: usize = (1 << 30) - (1 << 20);

/// The most arguments in one entry while keys are on disk: 100 to 250 small commands. This bounds both the early reads and the reads under
/// the exclusive lock. A single command or transaction may have more.
pub const MAX_COLD_ARGUMENTS: usize = 512;

/// The arguments of one command, the name first, as slices of the batch.
pub type Arguments<'a> = resp::Arguments<'a>;

/// The framed size of a command with these arguments.
pub fn size_bytes(args: &[&[u8]]) -> usize {
    4 + args.iter().map(|arg| 4 + arg.len()).sum::<usize>()
}

/// The number of arguments of all commands, with their names.
pub fn count_arguments(bytes: &[u8]) -> usize {
    iter(bytes).flatten().map(|args| args.len()).sum()
}

/// Adds a command.
pub fn push(out: &mut BytesMut, args: &[&[u8]]) {
    out.reserve(size_bytes(args));
    out.put_u32_le(args.len() as u32);
    for arg in args {
        out.put_u32_le(arg.len() as u32);
        out.put_slice(arg);
    }
}

/// Frames a whole batch. Hot paths use [`push`], which allocates less.
pub fn of(commands: impl IntoIterator<Item: IntoIterator<Item: AsRef<[u8]>>>) -> Bytes {
    let mut out = BytesMut::new();
    for command in commands {
        let args = Vec::from_iter(command);
        push(&mut out, &Vec::from_iter(args.iter().map(AsRef::as_ref)));
    }
    out.freeze()
}

/// The commands of a batch, in order.
pub fn iter(bytes: &[u8]) -> CommandIter<'_> {
    CommandIter { rest: bytes }
}

/// The first command of a batch, still framed.
pub fn first(bytes: &Bytes) -> Bytes {
    let mut commands = iter(bytes);
    commands.next();
    bytes.slice(..bytes.len() - commands.rest.len())
}

/// An iterator over framed commands, made by [`iter`].
pub struct CommandIter<'a> {
    rest: &'a [u8],
}

impl<'a> CommandIter<'a> {
    fn number(&mut self) -> Option<usize> {
        let (number, rest) = self.rest.split_first_chunk::<4>()?;
        self.rest = rest;
        Some(u32::from_le_bytes(*number) as usize)
    }

    fn command(&mut self) -> Option<Arguments<'a>> {
        let count = self.number()?;
        // Each argument takes four bytes or more, so a damaged count reserves little.
        let mut args = Arguments::with_capacity(count.min(self.rest.len() / 4));
        for _ in 0..count {
            let len = self.number()?;
            let (arg, rest) = self.rest.split_at_checked(len)?;
            self.rest = rest;
            args.push(arg);
        }
        (!args.is_empty()).then_some(args)
    }
}

impl<'a> Iterator for CommandIter<'a> {
    type Item = storage::Result<Arguments<'a>>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let command = self.command();
        if command.is_none() {
            self.rest = &[];
        }
        Some(command.ok_or_else(|| {
            storage::Error::corrupt("batch of commands", "it ends within a command")
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn framed_commands_round_trip() {
        let mut bytes = BytesMut::new();
        push(&mut bytes, &[b"SET", b"k", b""]);
        push(&mut bytes, &[b"GET", b"k"]);
        let commands: Vec<_> = iter(&bytes)
            .map(|args| args.expect("whole").to_vec())
            .collect();
        assert_eq!(commands, [vec![&b"SET"[..], b"k", b""], vec![b"GET", b"k"]]);
    }

    #[test]
    fn anything_cut_short_is_corrupt() {
        let mut bytes = BytesMut::new();
        push(&mut bytes, &[b"SET", b"key", b"value"]);
        for len in 1..bytes.len() {
            let commands: Vec<_> = iter(&bytes[..len]).collect();
            assert!(commands.last().expect("one item").is_err(), "{len} bytes");
        }
        assert!(
            iter(&[0, 0, 0, 0]).next().expect("one item").is_err(),
            "a command without a name"
        );
        assert!(
            iter(&[255; 8]).next().expect("one item").is_err(),
            "a giant count allocates nothing"
        );
    }
}
