//! The commands that a connection has sent since MULTI.

use storage::ids::DbIndex;

use crate::acl::Denial;

/// Commands that wait for EXEC, with copies of their arguments.
#[derive(Default)]
pub struct MultiQueue {
    /// One of them was refused: EXEC will refuse the others.
    pub is_broken: bool,
    /// A command was allowed by users that may not have been the newest.
    pub is_unconfirmed: bool,
    /// The database that the last SELECT among them chooses.
    pub selected: Option<DbIndex>,
    arguments: Vec<u8>,
    /// Where each argument ends.
    ends: Vec<usize>,
    commands: Vec<Command>,
}

/// Which command, and which arguments belong to it.
struct Command {
    id: usize,
    first: usize,
    arguments_end: usize,
    denial: Option<Denial>,
}

/// One of the commands.
pub struct QueuedCommand<'q> {
    /// Its id in the registry.
    pub id: usize,
    /// The position of its first argument.
    pub first: usize,
    /// Why its user may no longer run it.
    pub denial: Option<Denial>,
    /// The arguments, beginning with the command's name.
    pub args: resp::Arguments<'q>,
}

impl MultiQueue {
    /// Adds a command.
    pub fn push(&mut self, id: usize, first: usize, args: &[&[u8]]) {
        for arg in args {
            self.arguments.extend_from_slice(arg);
            self.ends.push(self.arguments.len());
        }
        self.commands.push(Command {
            id,
            first,
            arguments_end: self.ends.len(),
            denial: None,
        });
    }

    /// Marks the commands that `check` refuses. EXEC runs the others.
    pub fn deny(&mut self, check: impl FnMut(QueuedCommand<'_>) -> Option<Denial>) {
        let denials: Vec<_> = self.iter().map(check).collect();
        for (command, denial) in self.commands.iter_mut().zip(denials) {
            command.denial = denial;
        }
    }

    /// The number of commands.
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// True without commands.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// All commands, in order.
    pub fn iter(&self) -> impl Iterator<Item = QueuedCommand<'_>> {
        let (mut at, mut argument) = (0, 0);
        self.commands.iter().map(move |command| {
            let ends = &self.ends[argument..command.arguments_end];
            argument = command.arguments_end;
            let args = ends.iter().map(|&end| {
                let arg = &self.arguments[at..end];
                at = end;
                arg
            });
            QueuedCommand {
                id: command.id,
                first: command.first,
                denial: command.denial,
                args: args.collect(),
            }
        })
    }

    /// The memory that it takes.
    pub fn memory_bytes(&self) -> usize {
        self.arguments.capacity()
            + self.ends.capacity() * size_of::<usize>()
            + self.commands.capacity() * size_of::<Command>()
    }
}

#[cfg(test)]
mod tests {
    use super::MultiQueue;

    #[test]
    fn commands_come_out_as_they_went_in() {
        let mut queue = MultiQueue::default();
        let commands: [&[&[u8]]; 3] = [&[b"SET", b"key", b""], &[b"PING"], &[b"GET", b"key"]];
        for (id, args) in commands.iter().enumerate() {
            queue.push(id, 1, args);
        }
        assert_eq!(queue.len(), 3);
        for (id, (queued, args)) in queue.iter().zip(commands).enumerate() {
            assert_eq!((queued.id, queued.first, &*queued.args), (id, 1, args));
        }
    }
}
