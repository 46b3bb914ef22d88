//! Proposals of one I/O thread, gathered until it has nothing else to do.
//!
//! All proposals in the store thread's inbox share one entry and one fsync. If they were handed over singly, the first would start an fsync
//! while the others are still being parsed (4.5 writes per fsync with 50 clients at -P 1). So a thread keeps its proposals until it is
//! about to wait for the network again, or has gathered enough. The Regions share that fsync, so their proposals are counted and handed
//! over together.

use std::cell::{Cell, RefCell};

use raftstore::{GatheredProposals, Proposal, RaftRouter};

/// At this many bytes of commands (about a hundred small ones), proposals go to the store thread without waiting for more. It is then
/// faster to persist and parse in parallel, unless writes need no fsync. If this thread becomes idle with fewer bytes, and
/// this node is the only voter, it persists and executes them itself.
const ENOUGH_BYTES: usize = 16 << 10;

/// The threshold from [`MANY_PROPOSALS`] on. With a higher one, nearly all pipelines of small commands land in one group, and INCR at -P 16
/// was a tenth slower. A single pipeline of large commands, such as MSETs, already has this many bytes.
const ENOUGH_BYTES_OF_MANY: usize = 8 << 10;

/// The number of proposals from which [`ENOUGH_BYTES_OF_MANY`] applies.
const MANY_PROPOSALS: usize = 8;

/// Fewer single commands than this are parsed too quickly for two threads to gain by working side by side, however large they are.
const FEW_COMMANDS: usize = 64;

/// The threshold for fewer than `FEW_COMMANDS` single commands. With 8 KB, SETs of 1 KB at -P 1 took a quarter more CPU time.
const ENOUGH_BYTES_OF_FEW: usize = 64 << 10;

/// Each Region makes its own entry, and wakes a thread for it. So the threshold is multiplied by the number of Regions, up to this many.
const MOST_SHARES: usize = 4;

#[derive(Default)]
struct EventLoopTurn {
    gathered: GatheredProposals,
    proposals: usize,
    commands: usize,
    bytes: usize,
}

impl EventLoopTurn {
    fn has_enough(&self) -> bool {
        let shares = self.gathered.regions().min(MOST_SHARES);
        let has_pipeline = self.commands > self.proposals;
        let enough_bytes = if !has_pipeline && self.commands < FEW_COMMANDS {
            ENOUGH_BYTES_OF_FEW
        } else if self.proposals < MANY_PROPOSALS {
            ENOUGH_BYTES * shares
        } else {
            ENOUGH_BYTES_OF_MANY * shares
        };
        self.bytes >= enough_bytes
    }
}

thread_local! {
    static GATHERED: RefCell<EventLoopTurn> = RefCell::default();
    /// Whether the task that hands over at the end of this turn of the event loop is spawned.
    static TURN: Cell<bool> = const { Cell::new(false) };
}

/// Keeps a proposal until [`hand_over`], until this turn of the event loop ends, or until enough are gathered. Needs a `LocalSet`.
pub(super) fn propose(router: &RaftRouter, proposal: Proposal, commands: usize) {
    let enough = GATHERED.with_borrow_mut(|turn| {
        turn.bytes += proposal.request.commands.len();
        turn.proposals += 1;
        turn.commands += commands;
        turn.gathered.push(router, proposal);
        turn.has_enough()
    });
    if enough && let Some(gathered) = take() {
        gathered.propose_and_drive(false);
    }
    hand_over_after_this_turn();
}

/// Hands over after all ready tasks have run, including the tasks that one more network poll wakes. So writes that arrive meanwhile share
/// the fsync. Without this, a thread that is never idle would keep a write for as long as other clients read: 795 ms at worst with 400
/// readers at -P 16.
fn hand_over_after_this_turn() {
    if !TURN.replace(true) {
        tokio::task::spawn_local(async {
            tokio::task::yield_now().await;
            TURN.set(false);
            hand_over();
        });
    }
}

/// Hands over this thread's proposals. Its runtime calls this before it parks. If this node is the only voter, this thread usually
/// persists and executes them before the call returns (see [`GatheredProposals::propose_and_drive`]).
pub fn hand_over() {
    if let Some(gathered) = take() {
        gathered.propose_and_drive(true);
    }
}

fn take() -> Option<GatheredProposals> {
    GATHERED.with_borrow_mut(|turn| {
        (turn.proposals, turn.commands, turn.bytes) = (0, 0, 0);
        turn.gathered.take()
    })
}
