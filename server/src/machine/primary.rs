//! Executes what REPLICAOF and its link put into the log.
//!
//! The position in the primary's stream changes in the same entry as the data, so any leader can go on from it. A link numbers its steps.
//! A step counts only if its link connected last, and all its earlier steps were executed. So a lost proposal or a deposed leader can
//! neither leave a hole nor repeat a command.
//!
//! The reply is 1, or 0 for a step that does not count, or the first error of the step's commands.

use resp::{Protocol, Writer};
use storage::ids::DbIndex;
use storage::proto::command::{PrimaryAction, PrimaryStep, Request};
use storage::proto::store::{LinkState, Primary};

use super::{Call, Circumstances, Execution, Notice, batch, database};
use crate::pubsub::Space;
use commands::args::Args;
use commands::key::db_index;

/// A command of the primary that enters the log.
pub enum Replicated<'a> {
    /// SELECT.
    Select(DbIndex),
    /// PUBLISH or SPUBLISH, with the channel and the message.
    Publish(Space, &'a [u8], &'a [u8]),
    /// Any other.
    Data(Call<'a>),
}

impl<'a> Replicated<'a> {
    /// `None` if it cannot be executed here.
    pub fn of(args: &'a [&'a [u8]]) -> Option<Self> {
        if let Some(call) = Call::find(args) {
            return call
                .command
                .spec
                .accepts(args.len())
                .then_some(Self::Data(call));
        }
        match (&args.first()?.to_ascii_lowercase()[..], &args[1..]) {
            (b"select", [_]) => db_index(&mut Args::new(args)).ok().map(Self::Select),
            (b"publish", [channel, text]) => Some(Self::Publish(Space::Channels, channel, text)),
            (b"spublish", [channel, text]) => {
                Some(Self::Publish(Space::ShardChannels, channel, text))
            }
            _ => None,
        }
    }
}

fn counts(action: PrimaryAction, told: &Primary, known: Option<&Primary>) -> bool {
    let is_same = known.is_some_and(|known| (&known.host, known.port) == (&told.host, told.port));
    match action {
        PrimaryAction::Follow => !is_same,
        PrimaryAction::Leave => known.is_some(),
        PrimaryAction::Connect | PrimaryAction::Disconnect => is_same,
        PrimaryAction::Copy | PrimaryAction::Switch | PrimaryAction::Stream => {
            known.is_some_and(|known| (known.link, known.steps) == (told.link, told.steps))
        }
    }
}

impl Execution<'_, '_> {
    pub(super) fn primary_step(
        &mut self,
        request: &Request,
        step: &PrimaryStep,
    ) -> storage::Result<()> {
        let (told, known) = (
            step.told.clone().unwrap_or_default(),
            self.txn.dataset().primary(),
        );
        let counts = counts(step.action(), &told, known);
        if counts {
            let known = known.cloned().unwrap_or_default();
            let primary = self.advance(request, step.action(), told, known)?;
            self.txn.set_primary(primary);
            self.around.told.tell(&mut self.txn);
            self.machine.note_primary(self.txn.dataset());
        }
        if self.replies.is_empty() {
            Writer::new(&mut self.replies, Protocol::Resp2).integer(counts.into());
        }
        Ok(())
    }

    /// Executes a step that counts, and answers the record after it.
    fn advance(
        &mut self,
        request: &Request,
        action: PrimaryAction,
        told: Primary,
        mut known: Primary,
    ) -> storage::Result<Option<Primary>> {
        match action {
            PrimaryAction::Leave => {
                self.txn.clear_staging();
                return Ok(None);
            }
            // The position stays: another server may have the same stream, after a failover there.
            PrimaryAction::Follow | PrimaryAction::Connect | PrimaryAction::Disconnect => {
                self.txn.clear_staging();
                return Ok(Some(Primary {
                    term: self.txn.dataset().apply_state().applied_term,
                    position: known.position,
                    heard_ms: known.heard_ms,
                    failed_commands: known.failed_commands,
                    ..told
                }));
            }
            PrimaryAction::Copy => {
                self.run_replicated(request, database(request.db)?.staging())?;
                known.set_state(LinkState::Copying);
                (known.copied_bytes, known.copy_bytes) = (told.copied_bytes, told.copy_bytes);
            }
            PrimaryAction::Switch | PrimaryAction::Stream => {
                if action == PrimaryAction::Switch {
                    self.txn.switch_to_staging()?;
                    self.machine.backlog.end();
                    known.failed_commands = 0;
                }
                known.failed_commands += self.run_replicated(request, database(request.db)?)?;
                known.set_state(LinkState::Up);
                known.position = told.position;
            }
        }
        known.steps += 1;
        known.heard_ms = self.txn.now_ms();
        Ok(Some(known))
    }

    /// Executes the primary's commands, beginning in `db`. Answers how many have failed.
    fn run_replicated(&mut self, request: &Request, mut db: DbIndex) -> storage::Result<u64> {
        let around = Circumstances {
            is_of_primary: true,
            makes_replies: true,
            effects: self.around.effects.filter(|_| !db.is_staging()),
            ..self.around
        };
        let (mut reply, mut failed) = (bytes::BytesMut::new(), 0);
        self.txn.hold_expiry(true);
        for args in batch::iter(&request.commands) {
            let args = args?;
            let unknown = || {
                storage::Error::corrupt(
                    "command of the primary",
                    args[0].escape_ascii().to_string(),
                )
            };
            match Replicated::of(&args).ok_or_else(unknown)? {
                Replicated::Select(selected) => db = selected,
                Replicated::Publish(space, channel, text) => {
                    let (channel, text) = (channel.into(), text.into());
                    around.notices.gather_so_far(&mut self.txn);
                    around.notices.publish(vec![Notice::Message {
                        space,
                        channel,
                        text,
                    }]);
                }
                Replicated::Data(call) => {
                    reply.clear();
                    self.txn.select(db);
                    call.apply(
                        &mut self.txn,
                        &around,
                        &mut Writer::new(&mut reply, Protocol::Resp2),
                    )?;
                    if let Some(error) = reply.strip_prefix(b"-") {
                        failed += 1;
                        if self.replies.is_empty() {
                            self.replies
                                .extend_from_slice(&[b"-", args[0], b": ", error].concat());
                        }
                    }
                }
            }
        }
        self.txn.hold_expiry(false);
        Ok(failed)
    }
}
