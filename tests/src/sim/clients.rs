//! Clients that stay connected to one node: pipelines, MSET and MGET over several slots, and transfers between accounts.

use std::collections::BTreeMap;
use std::rc::Rc;

use base::session::SessionWatch;
use bytes::BytesMut;
use node::region::batch::CommandBatch;
use node::region::failure;
use node::route::RouteResult;
use resp::{Frame, FrameDecoder};
use state_machine::framing;
use storage::ids::StoreId;
use storage::proto::command::Request;

use super::accounts::{ACCOUNTS, account};
use super::client::{self, key_name};
use super::scene::Scene;
use super::store::Store;
use super::{Client, Outcome};

/// Registers in use, each in a slot of its own.
pub(super) const REGISTERS: u8 = 8;

/// The number of clients in the whole cluster, but each node has at least one.
const CLIENTS: usize = 3;

/// Nodes with greater ids have no clients. Even quiet ones would slow a large cluster down.
const LAST_WITH_CLIENTS: u64 = 16;

/// See [`Store::read_by_undone_script`]. `ARGV[1]` is the register.
pub(super) const UNDONE_SCRIPT: &str = "local old = redis.call('getset', ARGV[1], 'garbage')
    redis.call('get', 'elsewhere')
    if old then redis.call('set', ARGV[1], old) else redis.call('del', ARGV[1]) end
    return old";

/// A pipeline of commands whose arguments have no spaces.
pub(super) fn request_of(db: u32, lines: &[String]) -> Request {
    let commands = framing::of(lines.iter().map(|line| line.split(' ')));
    Request {
        db,
        protocol: 2,
        commands,
        ..Request::default()
    }
}

/// The meaning of the reply to one command of a pipeline.
enum Asked {
    /// The outcome of these operations.
    Operations(Vec<u64>),
    /// The length of the list beside this register.
    Position(u8),
}

impl Scene {
    /// Records the start of an operation, and returns its id.
    pub(super) fn invoke(&self, store: StoreId, key: u8, action: Client) -> u64 {
        let id = (self.history.borrow_mut()).invoke(key, action, self.tasks.time_ns());
        tracing::info!(target: "sim", "operation {id}: {action:?} of register {key}, asked of {store}");
        id
    }

    pub(super) fn settle(&self, id: u64, outcome: Outcome) -> Outcome {
        tracing::info!(target: "sim", "operation {id}: {outcome:?}");
        (self.history.borrow_mut()).settle(id, outcome, self.tasks.time_ns());
        outcome
    }
}

impl Store {
    pub(super) fn connect_clients(self: &Rc<Self>) {
        if self.id.get() > LAST_WITH_CLIENTS {
            return;
        }
        if self.scene.has_slow_work() {
            self.spawn(Self::use_sets);
        }
        if self.scene.options.has_changes {
            self.spawn(Self::use_counters);
        }
        // Without sharding, the swarm adds operations that go straight to a node.
        let most_rest_ms = if self.scene.options.may_shard { 40 } else { 80 };
        for _ in 0..CLIENTS.div_ceil(self.scene.options.stores as usize) {
            self.spawn(async move |store| {
                loop {
                    store.scene.rest_ms(1..most_rest_ms).await;
                    if store.has_load() {
                        store.ask_anything().await;
                    }
                }
            });
            if !self.scene.options.may_shard {
                continue;
            }
            self.spawn(async |store| {
                loop {
                    store.scene.rest_ms(0..store.scene.most_rest_ms.get()).await;
                    if store.has_load() {
                        store.transact().await;
                    }
                }
            });
        }
    }

    pub(super) fn has_load(&self) -> bool {
        self.scene.has_load.get() && !self.is_foreign()
    }

    async fn ask_anything(self: &Rc<Self>) {
        // Without moves, races between the clients of a register matter most.
        match self
            .scene
            .any(0..if self.scene.options.may_shard { 17 } else { 28 })
        {
            16 | 20..24 => {
                let key = self.any_register();
                if let Outcome::Value(seen) = self.perform(key, Client::Read).await {
                    let new = self.new_value();
                    self.perform(key, Client::CompareAndSet { seen, new }).await;
                }
            }
            0..4 => self.pipeline().await,
            4 if self.scene.options.memory_only => {
                self.read_by_undone_script(self.any_register()).await
            }
            4 | 5 => drop(self.perform(self.any_register(), Client::Read).await),
            6 | 7 => {
                let [from, to] = [(); 2].map(|()| self.scene.any(0..ACCOUNTS.into()) as u8);
                let (amount, by_script) = (self.scene.any(1..100) as u8, self.scene.any(0..4) == 0);
                self.perform(
                    from,
                    Client::Transfer {
                        to,
                        amount,
                        by_script,
                    },
                )
                .await;
            }
            8 => self.audit().await,
            9 | 10 => self.push_job().await,
            // The pop gets its own connection, because it may block for a long time.
            11 | 12 => drop(self.spawn(Self::pop_job)),
            13 if self.scene.cache.is_some() => drop(self.fill(10, 200).await),
            13 => self.take_lock().await,
            // Each flush stops all moves for a second, so they are rare.
            14 if self.scene.any(0..40) == 0 => self.flush_counters().await,
            14 => self.count().await,
            _ => {
                if let Some(watched) = self.watch(self.any_register()).await {
                    self.scene.rest_ms(0..60).await;
                    self.swap(watched).await;
                }
            }
        }
    }

    pub(super) fn any_register(&self) -> u8 {
        self.scene.first_register.get() + self.scene.any(0..REGISTERS.into()) as u8
    }

    pub(super) fn new_value(&self) -> u64 {
        1_000 * (self.scene.history.borrow().asked() + 1)
    }

    pub(super) fn invoke(&self, key: u8, action: Client) -> u64 {
        self.scene.invoke(self.id, key, action)
    }

    pub(super) fn settle(&self, id: u64, outcome: Outcome) -> Outcome {
        self.scene.settle(id, outcome)
    }

    /// Sends a request, and returns its `count` replies.
    pub(super) async fn ask(self: &Rc<Self>, request: Request, count: usize) -> Vec<Frame> {
        replies_of(self.run(&CommandBatch::own(request)).await, count)
    }

    /// Performs an operation of one command or transaction.
    pub(super) async fn perform(self: &Rc<Self>, key: u8, action: Client) -> Outcome {
        self.complete(self.invoke(key, action), key, action, None)
            .await
    }

    /// Carries out an operation that was invoked.
    pub(super) async fn complete(
        self: &Rc<Self>,
        id: u64,
        key: u8,
        action: Client,
        watch: Option<&SessionWatch>,
    ) -> Outcome {
        let request = client::request(id, key, action);
        let count = match request.transaction {
            Some(_) => 1,
            None => framing::iter(&request.commands).count(),
        };
        let reply = match watch {
            Some(watch) => self.exec(request, watch).await,
            None => self.ask(request, count).await.remove(count - 1),
        };
        self.settle(id, outcome_of(&reply))
    }

    /// Reads a register by a script that overwrites it, leaves its slot, and restores it. A sharded cluster undoes the first run.
    pub(super) async fn read_by_undone_script(self: &Rc<Self>, key: u8) {
        let (id, name, mut commands) = (
            self.invoke(key, Client::Read),
            key_name(key),
            BytesMut::new(),
        );
        let tagged = format!("{{{name}}}");
        client::push_script(
            &mut commands,
            UNDONE_SCRIPT,
            1,
            &[tagged.as_bytes(), name.as_bytes()],
        );
        let request = Request {
            commands: commands.freeze(),
            ..request_of(0, &[])
        };
        self.settle(id, outcome_of(&self.ask(request, 1).await[0]));
    }

    async fn audit(self: &Rc<Self>) {
        let names: Vec<_> = (0..ACCOUNTS).map(account).collect();
        let replies = self
            .ask(request_of(0, &[format!("MGET {}", names.join(" "))]), 1)
            .await;
        let balances = replies[0]
            .as_slice()
            .unwrap_or_default()
            .iter()
            .filter_map(Frame::as_str);
        assert_eq!(
            balances
                .map(|it| it.parse::<i64>().expect("a number"))
                .sum::<i64>(),
            0,
            "the accounts are not whole"
        );
    }

    async fn pipeline(self: &Rc<Self>) {
        let keys = [(); 3].map(|()| self.any_register());
        let (lines, asked): (Vec<_>, Vec<_>) = (0..self.scene.any(2..8))
            .map(|_| self.any_command(keys))
            .unzip();
        let (mut positions, asked_ns) = (BTreeMap::new(), self.scene.tasks.time_ns());
        for (asked, reply) in asked
            .into_iter()
            .zip(self.ask(request_of(0, &lines), lines.len()).await)
        {
            match (asked, reply.as_integer()) {
                (Asked::Operations(ids), _) => {
                    for (at, id) in ids.into_iter().enumerate() {
                        self.settle(
                            id,
                            outcome_of(reply.as_slice().map_or(&reply, |values| &values[at])),
                        );
                    }
                }
                (Asked::Position(key), Some(position)) => {
                    assert!(
                        positions.insert(key, position) < Some(position)
                            || self.scene.was_lost_since(&key_name(key), asked_ns),
                        "a command has overtaken another one of its slot: {lines:?}"
                    );
                }
                (Asked::Position(_), None) => {}
            }
        }
    }

    fn any_command(&self, mut keys: [u8; 3]) -> (String, Asked) {
        keys.rotate_left(self.scene.any(0..3) as usize);
        let ([one, other, _], value) = (keys.map(key_name), self.new_value());
        let (line, action, count) = match self.scene.any(0..12) {
            0..2 => (format!("INCR {one}"), Client::Increment, 1),
            2 => (format!("SET {one} {value}"), Client::Write(value), 1),
            3 | 4 => (format!("GET {one}"), Client::Read, 1),
            5 => (
                format!("MSET {one} {value} {other} {value}"),
                Client::Write(value),
                2,
            ),
            6 => (format!("MGET {one} {other}"), Client::Read, 2),
            _ => {
                return (
                    format!("RPUSH {{{one}}}:list {value}"),
                    Asked::Position(keys[0]),
                );
            }
        };
        (
            line,
            Asked::Operations(
                keys[..count]
                    .iter()
                    .map(|key| self.invoke(*key, action))
                    .collect(),
            ),
        )
    }
}

/// The `count` replies to a request.
pub(super) fn replies_of(result: RouteResult, count: usize) -> Vec<Frame> {
    let replies = match result {
        Ok(response) => frames(&response.replies),
        Err(failure) => vec![Frame::Error(failure::text(&failure).into()); count],
    };
    assert_eq!(replies.len(), count, "the number of replies");
    replies
}

pub(super) fn frames(replies: &[u8]) -> Vec<Frame> {
    let mut decoder = FrameDecoder::new();
    decoder.push(replies);
    std::iter::from_fn(|| decoder.next_frame().expect("a reply")).collect()
}

pub(super) fn outcome_of(reply: &Frame) -> Outcome {
    match reply {
        Frame::Simple(_) => Outcome::Written,
        Frame::Integer(number) => Outcome::Number(*number as u64),
        Frame::Bulk(_) | Frame::Null => {
            Outcome::Value(reply.as_str().map(|text| text.parse().expect("a number")))
        }
        Frame::NullArray => Outcome::Changed,
        Frame::Array(replies) => outcome_of(replies.last().expect("a transaction has commands")),
        Frame::Error(text) if text.starts_with(b"UNCERTAIN") => Outcome::Unknown,
        Frame::Error(text) if text.ends_with(b"not executed") => Outcome::Refused,
        other => panic!("unexpected reply {other:?}"),
    }
}
