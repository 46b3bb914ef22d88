//! One connection to the Sentinel port. There are few, with little traffic, so each is a task of the main thread.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ::commands::error::{CommandError, CommandResult};
use base::acl::{AclRefusal, CommandContext};
use base::session::{ReplyMode, Session};
use bytes::BytesMut;
use node::client::permissions::until_outdated;
use node::client::pipeline::Pipeline;
use node::client::read_ahead::ReadAhead;
use node::client::registered::Registered;
use node::services::users;
use node::store::unreadable;
use resp::{Limits, Protocol, Writer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::broadcast::error::RecvError;

use super::subscriptions::SentinelSubscriptions;
use super::{ClusterChange, Sentinel, commands};

/// Serves a connection until either side closes it.
pub(super) async fn serve(
    sentinel: Arc<Sentinel>,
    client: Registered,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + Sync + 'static,
) {
    let (users, requirepass) = users::logins(&sentinel.shared, true);
    let mut session = Session::new(Arc::clone(client.client()), &users, requirepass.expose());
    session.is_sentinel = true;
    session.client.listens.store(true, Ordering::Relaxed);
    let (shared, own) = (Arc::clone(&sentinel.shared), Arc::clone(client.client()));
    let mut connection = SentinelConnection {
        has_own_login: sentinel.shared.store.config.load().sentinel_has_own_login(),
        sentinel,
        session,
        stream: ReadAhead::new(Box::new(stream), shared, own),
        pipeline: Pipeline::new(Limits::default()),
        out: BytesMut::new(),
        subscriptions: SentinelSubscriptions::default(),
    };
    connection.follow_users(false);
    if let Err(error) = connection.run().await {
        tracing::debug!("a connection to the Sentinel port is closed: {error}");
    }
}

/// Plain, or TLS.
trait SentinelStream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> SentinelStream for S {}

pub(super) struct SentinelConnection {
    pub(super) sentinel: Arc<Sentinel>,
    pub(super) session: Session,
    stream: ReadAhead<Box<dyn SentinelStream>>,
    /// The connection is not one of the cluster's users, and may affect only itself.
    pub(super) has_own_login: bool,
    pipeline: Pipeline,
    pub(super) out: BytesMut,
    pub(super) subscriptions: SentinelSubscriptions,
}

impl SentinelConnection {
    async fn run(&mut self) -> io::Result<()> {
        let client = Arc::clone(&self.session.client);
        let mut changes = self.sentinel.changes.subscribe();
        while !self.session.closing {
            tokio::select! {
                biased;
                _ = client.until_done() => return Ok(()),
                () = until_outdated(&self.sentinel.shared, &self.session), if !self.has_own_login => self.follow_users(false),
                received = self.stream.read_buf(self.pipeline.space()) => {
                    if received? == 0 {
                        return Ok(());
                    }
                    client.note_activity();
                    self.run_requests().await;
                }
                change = changes.recv() => match change {
                    Ok(change) => self.push(&change),
                    Err(RecvError::Lagged(_)) if self.subscriptions.count() == 0 => {}
                    // Clients ask for the master again when they reconnect.
                    Err(RecvError::Lagged(_)) => return Err(io::Error::other("it has missed events")),
                    Err(RecvError::Closed) => return Ok(()),
                },
            }
            self.stream.is_authenticated = self.session.authenticated;
            tokio::select! {
                _ = client.until_killed() => return Ok(()),
                written = self.stream.write_all(&self.out) => written?,
            }
            tokio::select! {
                _ = client.until_killed() => return Ok(()),
                flushed = self.stream.flush() => flushed?,
            }
            self.out.clear();
        }
        Ok(())
    }

    /// Runs all complete requests that have arrived.
    async fn run_requests(&mut self) {
        loop {
            let limits = self.pipeline.limits_mut();
            limits.authenticated = self.session.authenticated;
            // The limits depend on whether a password was given: one request at a time.
            let parsed = self.pipeline.parse(1);
            if !self.pipeline.is_empty() {
                let args: Vec<Vec<u8>> = self
                    .pipeline
                    .args(0)
                    .iter()
                    .map(|arg| arg.to_vec())
                    .collect();
                self.run_request(&args).await;
            }
            if let Err(error) = parsed {
                self.writer().error(&format!("ERR {error}"));
                self.session.closing = true;
                return;
            }
            let ran = !self.pipeline.is_empty();
            let more = self.pipeline.finish();
            if !ran || !more || self.session.closing {
                return;
            }
        }
    }

    async fn run_request(&mut self, args: &[Vec<u8>]) {
        let (shared, mark) = (Arc::clone(&self.sentinel.shared), self.out.len());
        let are_current = self.has_own_login || users::make_current(&shared).await;
        self.follow_users(are_current);
        if self.session.closing {
            return;
        }
        let result = commands::run(self, args).await;
        // It may have been AUTH.
        self.follow_users(are_current);
        if let Err(error) = result {
            self.out.truncate(mark);
            match error {
                CommandError::Reply(text) => self.writer().error_bytes(&text),
                CommandError::Storage(error) => unreadable(error),
            }
        }
        if self.session.reply != ReplyMode::On && !self.session.reply.settle() {
            self.out.truncate(mark);
        }
    }

    fn follow_users(&mut self, are_current: bool) {
        if self.has_own_login {
            // No change of the users has to wait for this connection.
            self.session.client.set_users_version(u64::MAX);
            return;
        }
        let has_changed = self
            .session
            .login
            .is_outdated(&self.sentinel.shared.store.users);
        users::follow(&self.sentinel.shared, &mut self.session, are_current);
        let is_allowed =
            |args: [&[u8]; 2]| self.session.authenticated && self.permit(&args).is_ok();
        self.session.closing |= has_changed && !self.subscriptions.requests().all(is_allowed);
    }

    /// Checks a command of the data port against the connection's user.
    pub(super) fn permit(&self, args: &[&[u8]]) -> CommandResult {
        let (shared, user) = (&self.sentinel.shared, &self.session.login.user);
        let Some(command) = shared.store.users.command(args) else {
            return Ok(());
        };
        user.check(command, args, self.session.db)
            .map_err(|denial| {
                let refusal =
                    AclRefusal::of_command(denial, CommandContext::TopLevel, user, command, args);
                users::log(shared, &self.session, refusal);
                denial.error(user, command)
            })
    }

    pub(super) fn writer(&mut self) -> Writer<'_> {
        Writer::new(&mut self.out, self.session.protocol)
    }

    fn push(&mut self, change: &ClusterChange) {
        let mut out = Writer::new(&mut self.out, self.session.protocol);
        let events = match self.session.client.address.is_tls {
            true => &change.tls,
            false => &change.plain,
        };
        for event in events {
            self.subscriptions
                .deliver(event.channel, &event.text, &mut out);
        }
    }

    /// Whether this is a RESP2 subscriber, which may send only a few commands.
    pub(super) fn only_subscribes(&self) -> bool {
        self.session.protocol == Protocol::Resp2 && self.subscriptions.count() > 0
    }
}
