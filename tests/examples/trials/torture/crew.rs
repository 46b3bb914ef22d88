//! Clients on threads of their own. Most keep to one node. Each connects again when its connection breaks.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::BytesMut;
use resp::{Frame, encode_command};
use tests::process::Client;

use crate::torture::stage::Stage;

/// Between two attempts to connect. It is short, so that clients reach a node that still catches up.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// How often a client that waits for a reply looks whether it should end.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The pause of clients that hurry.
const HURRIED_PAUSE: Duration = Duration::from_millis(2);

/// The clients of one workload. They end when this is dropped.
pub(crate) struct Crew {
    stage: Arc<Stage>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Crew {
    pub(crate) fn new(stage: &Arc<Stage>) -> Self {
        Self {
            stage: Arc::clone(stage),
            stop: Arc::default(),
            threads: Vec::new(),
        }
    }

    /// Starts a client of the node at `place`. `work` gets one connection after the other, until it returns `Ok`.
    pub(crate) fn at(
        &mut self,
        place: usize,
        work: impl FnMut(&mut Line<'_>) -> io::Result<()> + Send + 'static,
    ) {
        self.start(move |stage| stage.connect(place).ok(), work);
    }

    /// The same for a client that takes the next node for each connection.
    pub(crate) fn anywhere(
        &mut self,
        work: impl FnMut(&mut Line<'_>) -> io::Result<()> + Send + 'static,
    ) {
        let mut places = (0..self.stage.setting.places).cycle();
        self.start(move |stage| stage.connect(places.next()?).ok(), work);
    }

    /// The same for a server outside the cluster.
    pub(crate) fn at_port(
        &mut self,
        port: u16,
        work: impl FnMut(&mut Line<'_>) -> io::Result<()> + Send + 'static,
    ) {
        self.start(move |_| Client::connect(port).ok(), work);
    }

    fn start(
        &mut self,
        mut connect: impl FnMut(&Stage) -> Option<Client> + Send + 'static,
        mut work: impl FnMut(&mut Line<'_>) -> io::Result<()> + Send + 'static,
    ) {
        let (stage, stop) = (Arc::clone(&self.stage), Arc::clone(&self.stop));
        self.threads.push(thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                let line = connect(&stage).map(|client| Line {
                    client,
                    stage: &stage,
                    stop: &stop,
                });
                if line.is_some_and(|mut line| work(&mut line).is_ok()) {
                    return;
                }
                thread::sleep(RETRY_INTERVAL);
            }
        }));
    }

    /// Ends all clients, and waits for them.
    pub(crate) fn stop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().expect("the client lives");
        }
    }
}

impl Drop for Crew {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A connection of a client. It waits for replies without a limit, and fails when it breaks or the crew stops.
pub(crate) struct Line<'a> {
    client: Client,
    pub(crate) stage: &'a Stage,
    stop: &'a AtomicBool,
}

impl Line<'_> {
    /// Sends commands at once.
    pub(crate) fn post(&mut self, commands: &[impl AsRef<str>]) -> io::Result<()> {
        post(&mut self.client, commands)
    }

    /// The next reply, if one comes soon.
    pub(crate) fn poll(&mut self) -> io::Result<Option<Frame>> {
        self.client.stream().set_read_timeout(Some(POLL_INTERVAL))?;
        match self.client.reply() {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                self.go_on().map(|()| None)
            }
            result => result.map(Some),
        }
    }

    /// The next reply.
    pub(crate) fn reply(&mut self) -> io::Result<Frame> {
        loop {
            if let Some(reply) = self.poll()? {
                return Ok(reply);
            }
        }
    }

    /// The last of the next `count` replies.
    pub(crate) fn last_of(&mut self, count: usize) -> io::Result<Frame> {
        (0..count).try_fold(Frame::Null, |_, _| self.reply())
    }

    pub(crate) fn call(&mut self, command: &str) -> io::Result<Frame> {
        self.post(&[command])?;
        self.reply()
    }

    /// Like [`Self::call`], but an error reply gives up the connection.
    pub(crate) fn demand(&mut self, command: &str) -> io::Result<Frame> {
        let reply = self.call(command)?;
        if reply.is_error() {
            self.rest(POLL_INTERVAL)?;
            return Err(ErrorKind::ConnectionRefused.into());
        }
        Ok(reply)
    }

    /// A pause that is short around the event.
    pub(crate) fn pace(&self, pause: Duration) -> io::Result<()> {
        match self.stage.is_hurried() {
            true => self.rest(HURRIED_PAUSE),
            false => self.rest(pause),
        }
    }

    pub(crate) fn rest(&self, pause: Duration) -> io::Result<()> {
        thread::sleep(pause);
        self.go_on()
    }

    /// Waits until the event is about to come.
    pub(crate) fn rest_until_the_event(&self) -> io::Result<()> {
        while !self.stage.has_begun() {
            self.rest(RETRY_INTERVAL)?;
        }
        Ok(())
    }

    /// Fails when the crew stops.
    pub(crate) fn go_on(&self) -> io::Result<()> {
        match self.stop.load(Ordering::Relaxed) {
            true => Err(ErrorKind::Interrupted.into()),
            false => Ok(()),
        }
    }
}

/// Sends commands at once. Their words are separated by spaces.
pub(crate) fn post(client: &mut Client, commands: &[impl AsRef<str>]) -> io::Result<()> {
    let mut out = BytesMut::new();
    for command in commands {
        let words: Vec<&str> = command.as_ref().split(' ').collect();
        encode_command(&words, &mut out);
    }
    client.send(&out)
}
