//! MIGRATE: moves keys to another server.
//!
//! Redis blocks all clients during MIGRATE. TinyKV watches the keys instead. It deletes them only if none has changed since it was read,
//! and otherwise sends them again. So no acknowledged write is lost between the two servers.
//! A sharded cluster moves one slot at a time.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::session::{Reads, SessionWatch};
use bytes::{Bytes, BytesMut};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::key_specs::{KeySpec, Place, TAKE};
use commands::spec::{Flags, Group};
use node::region::batch::CommandBatch;
use node::route::watch;
use node::services::{AdminCall, AdminCommand};
use os::outbound::Outbound;
use os::tls::Tls;
use resp::{Frame, FrameDecoder};
use state_machine::framing;
use storage::ids::Slot;
use storage::proto::command::Request;
use storage::shard::slot_of;

use super::STOPPING;
use super::answer::encode;

/// Attempts for keys that keep changing; then TRYAGAIN.
const MAX_TRIES: usize = 16;

/// Replaces a timeout that is not positive, as in Redis.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1);

/// The target adds a TTL to its clock. Redis 8.8 and TinyKV 0.12 delete the key and reply OK if that overflows.
const MAX_TTL_MS: i64 = i64::MAX / 2;

const LISTED: KeySpec =
    KeySpec::new(&["RW", "access", "delete", "incomplete"]).placed(Place::Listed);

/// The command table.
pub static COMMANDS: &[AdminCommand] =
    &[AdminCommand::new("migrate", -6, Group::Generic, |call| {
        Box::pin(migrate(call))
    })
    .flags(Flags::WRITE)
    .keys(&[TAKE.at(3), LISTED])];

#[derive(Clone, Default)]
struct Migration {
    host: String,
    port: u16,
    db: i64,
    timeout: Duration,
    keeps: bool,
    replaces: bool,
    /// The arguments of AUTH.
    login: Vec<Vec<u8>>,
    keys: Vec<MovingKey>,
}

#[derive(Clone, Default)]
struct MovingKey {
    name: Vec<u8>,
    /// The payload and the expiry, as last read.
    value: Option<(Bytes, Expiry)>,
    /// This MIGRATE has restored the key on the target.
    has_arrived: bool,
}

/// The expiry that RESTORE gets.
#[derive(Clone, Copy)]
enum Expiry {
    /// A time to live in milliseconds, or 0 for none. It does not depend on the target's clock.
    TtlMs(i64),
    /// A Unix time in milliseconds, for a TTL above [`MAX_TTL_MS`].
    AtMs(i64),
}

/// MIGRATE host port key | "" destination-db timeout [COPY] [REPLACE] [AUTH password | AUTH2 username password] [KEYS key [key ...]]
async fn migrate(call: AdminCall) -> CommandResult<BytesMut> {
    let migration = Migration::parse(&mut Args::new(&call.slices()))?;
    let mut status = "NOKEY";
    for part in migration.parts(call.shared.regions.is_sharded()) {
        if part.run(&call).await? == "OK" {
            status = "OK";
        }
    }
    encode(&call, |out| out.simple(status))
}

impl Migration {
    fn parse(args: &mut Args<'_>) -> CommandResult<Self> {
        let host = String::from_utf8_lossy(args.bytes()?).into_owned();
        let (port, mut keys) = (args.int()?.try_into().unwrap_or(0), args.several(1)?);
        let mut migration = Self {
            host,
            port,
            db: args.int()?,
            ..Self::default()
        };
        migration.timeout = match args.int()? {
            ms @ 1.. => Duration::from_millis(ms as u64),
            _ => DEFAULT_TIMEOUT,
        };
        let owned = |words: &[&[u8]]| words.iter().map(|word| word.to_vec()).collect();
        while !args.is_empty() {
            match &args.bytes()?.to_ascii_uppercase()[..] {
                b"COPY" => migration.keeps = true,
                b"REPLACE" => migration.replaces = true,
                b"AUTH" => migration.login = owned(args.several(1)?),
                b"AUTH2" => migration.login = owned(args.several(2)?),
                b"KEYS" if keys[0].is_empty() => keys = args.rest(),
                b"KEYS" => {
                    return Err(CommandError::reply(
                        "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
                    ));
                }
                _ => return Err(CommandError::SYNTAX),
            }
        }
        let keys = keys.iter().map(|name| MovingKey {
            name: name.to_vec(),
            ..MovingKey::default()
        });
        migration.keys = keys.collect();
        Ok(migration)
    }

    /// One part for each transaction: by slot, if the cluster is sharded.
    fn parts(mut self, is_sharded: bool) -> Vec<Self> {
        let mut by_slot = BTreeMap::<Option<Slot>, Vec<_>>::new();
        for key in std::mem::take(&mut self.keys) {
            by_slot
                .entry(is_sharded.then(|| slot_of(&key.name)))
                .or_default()
                .push(key);
        }
        by_slot
            .into_values()
            .map(|keys| Self {
                keys,
                ..self.clone()
            })
            .collect()
    }

    async fn run(mut self, call: &AdminCall) -> CommandResult<&'static str> {
        let shared = &call.shared;
        shared.regions.until_floor().await?;
        for _ in 0..MAX_TRIES {
            let watch = self.watch(call).await?;
            self.read(call).await?;
            let is_any = self
                .keys
                .iter()
                .any(|key| key.value.is_some() || key.has_arrived);
            let Some(watch) = watch.filter(|_| is_any) else {
                return Ok("NOKEY");
            };
            let tls = shared
                .store
                .config
                .load()
                .tls
                .cluster
                .then(|| Arc::clone(&shared.store.tls));
            let sending = tokio::task::spawn_blocking(move || (self.send(tls.as_deref()), self));
            let sent;
            (sent, self) = sending.await.map_err(|_| STOPPING)?;
            let refusal = sent?;
            if self.keeps || self.delete(call, &watch).await? {
                return refusal.map_or(Ok("OK"), Err);
            }
        }
        Err(CommandError::reply(
            "TRYAGAIN the keys keep changing. They stay here, and the target has older copies: repeat with REPLACE",
        ))
    }

    async fn watch(&self, call: &AdminCall) -> CommandResult<Option<SessionWatch>> {
        let (keys, mut watch): (Vec<_>, _) =
            (self.keys.iter().map(|key| &key.name[..]).collect(), None);
        watch::begin(&call.shared.regions, call.db, &mut watch, &keys).await?;
        Ok(watch)
    }

    async fn read(&mut self, call: &AdminCall) -> CommandResult {
        let mut commands = BytesMut::new();
        for key in &self.keys {
            framing::push(&mut commands, &[b"DUMP", &key.name]);
            framing::push(&mut commands, &[b"PTTL", &key.name]);
            framing::push(&mut commands, &[b"PEXPIRETIME", &key.name]);
        }
        let replies = execute(call, commands, None).await?.unwrap_or_default();
        for (key, replies) in self.keys.iter_mut().zip(replies.chunks(3)) {
            key.value = match replies {
                [
                    Frame::Bulk(payload),
                    Frame::Integer(ttl_ms),
                    Frame::Integer(at_ms),
                ] => {
                    let expiry = match *ttl_ms {
                        -1 => Expiry::TtlMs(0),
                        ttl_ms if ttl_ms > MAX_TTL_MS => Expiry::AtMs(*at_ms),
                        ttl_ms => Expiry::TtlMs(ttl_ms.max(1)),
                    };
                    Some((payload.clone(), expiry))
                }
                _ => None,
            };
        }
        Ok(())
    }

    /// Sends the values last read to the target. Returns the first error reply for a key; the other keys still arrive.
    fn send(&mut self, tls: Option<&Tls>) -> CommandResult<Option<CommandError>> {
        let failed = |what: &'static str| {
            move |_: io::Error| CommandError::reply(format!("IOERR error or timeout {what}"))
        };
        let writing = failed("writing to target instance");
        let reading = failed("reading to target instance");
        let refused =
            |error| CommandError::reply(format!("ERR Target instance replied with error: {error}"));
        let target = Outbound::connect((&self.host, self.port), tls, self.timeout, &|| true);
        let mut target = target.map_err(failed("connecting to the client"))?;
        if !self.login.is_empty() {
            let auth = [&[b"AUTH".to_vec()], &self.login[..]].concat();
            target.call(&auth).map_err(reading)?.map_err(refused)?;
        }
        target
            .call(&["SELECT", &self.db.to_string()])
            .map_err(reading)?
            .map_err(refused)?;
        let mut sent = Vec::new();
        for key in &mut self.keys {
            match &key.value {
                Some((payload, expiry)) => {
                    let (Expiry::TtlMs(ms) | Expiry::AtMs(ms)) = expiry;
                    let ms = ms.to_string();
                    let mut restore: Vec<&[u8]> =
                        vec![b"RESTORE", &key.name, ms.as_bytes(), payload];
                    if self.replaces || key.has_arrived {
                        restore.push(b"REPLACE");
                    }
                    if matches!(expiry, Expiry::AtMs(_)) {
                        restore.push(b"ABSTTL");
                    }
                    target.send(&restore).map_err(writing)?;
                }
                None if key.has_arrived => {
                    target.send(&[&b"DEL"[..], &key.name]).map_err(writing)?
                }
                None => continue,
            }
            sent.push(key);
        }
        let mut refusal = None;
        for key in sent {
            let reply = target.reply().map_err(reading)?;
            key.has_arrived = reply.is_ok() && key.value.is_some();
            refusal = refusal.or(reply.err().map(refused));
        }
        Ok(refusal)
    }

    /// Deletes the keys that have arrived. False if a key has changed.
    async fn delete(&self, call: &AdminCall, watch: &SessionWatch) -> CommandResult<bool> {
        let mut commands = BytesMut::new();
        for key in self.keys.iter().filter(|key| key.has_arrived) {
            framing::push(&mut commands, &[b"DEL", &key.name]);
        }
        if commands.is_empty() {
            return Ok(true);
        }
        Ok(execute(call, commands, Some(watch)).await?.is_some())
    }
}

/// Runs a transaction, which writes only if `watch` is given. `None` if a watched key has changed.
async fn execute(
    call: &AdminCall,
    commands: BytesMut,
    watch: Option<&SessionWatch>,
) -> CommandResult<Option<Vec<Frame>>> {
    let request = Request {
        db: call.db.get().into(),
        commands: commands.freeze(),
        takes_long: true,
        transaction: Some(Box::default()),
        ..Request::default()
    };
    let batch = CommandBatch::own(request);
    let response = match watch {
        Some(watch) => {
            watch::run_if_unchanged(&call.shared.regions, batch, watch, Reads::Leader).await?
        }
        None => Some(call.shared.regions.run(&batch, Reads::Leader).await?),
    };
    let Some(response) = response else {
        return Ok(None);
    };
    let mut decoder = FrameDecoder::new();
    decoder.push(&response.replies);
    let replies = match decoder.next_frame() {
        Ok(Some(Frame::Array(replies))) => replies,
        Ok(Some(error @ Frame::Error(_))) => vec![error],
        _ => return Err(CommandError::reply("ERR a value is too large to be moved")),
    };
    match replies.iter().find(|reply| reply.is_error()) {
        Some(error) => Err(CommandError::quoting([error
            .as_bytes()
            .unwrap_or_default()])),
        None => Ok(Some(replies)),
    }
}
