//! The cluster is the replica of another server (REPLICAOF), whose client appends numbers to a list.
//!
//! The link goes on where it was, without a second full copy: no write is lost or applied twice. No reader sees the list shrink. Every
//! node refuses the writes of its own clients.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tests::process::{Client, Server};

use super::{Forgery, History, Phase, Verdict, Workload, ensure};
use crate::torture::crew::{Crew, Line};
use crate::torture::stage::{Moment, Stage, call, number, numbers};

/// Between two commands of a client.
const PAUSE: Duration = Duration::from_millis(20);

/// The length of the list, as a node told it.
#[derive(Clone, Copy)]
struct Reading {
    place: usize,
    sent: Moment,
    answered: Moment,
    length: u64,
}

#[derive(Clone, Default)]
struct Replica {
    /// In the order of their answers.
    readings: Vec<Reading>,
    /// Places that took a write of a client.
    writable: Vec<usize>,
    /// The list at the end: of the primary, and of the cluster.
    original: Vec<u64>,
    copy: Vec<u64>,
    full_copies: usize,
}

struct Link {
    stage: Arc<Stage>,
    seen: Arc<Mutex<Replica>>,
    writer: Crew,
    _readers: Crew,
    primary: Server,
}

pub(super) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let (port, dir) = (stage.setting.spare_port, stage.setting.dir.join("primary"));
    let log = dir.with_extension("log").display().to_string();
    let primary = Server::start_on(port, &dir, &["--logfile", &log]);
    let (mut writer, mut readers) = (Crew::new(stage), Crew::new(stage));
    let mut next = 0;
    writer.at_port(port, move |line| {
        loop {
            next += 1;
            line.call(&format!("RPUSH copied {next}"))?;
            line.pace(PAUSE)?;
        }
    });
    stage.ask(&format!("REPLICAOF 127.0.0.1 {port}"))?;
    let seen = Arc::<Mutex<Replica>>::default();
    for place in 0..stage.setting.places {
        let seen = Arc::clone(&seen);
        readers.at(place, move |line| read(line, &seen, place));
    }
    Ok(Box::new(Link {
        stage: Arc::clone(stage),
        seen,
        writer,
        _readers: readers,
        primary,
    }))
}

fn read(line: &mut Line<'_>, seen: &Mutex<Replica>, place: usize) -> io::Result<()> {
    loop {
        let sent = Moment::now();
        let length = number(&line.demand("LLEN copied")?).unwrap_or(0);
        seen.lock().readings.push(Reading {
            place,
            sent,
            answered: Moment::now(),
            length,
        });
        if !line.call("SET own 1")?.is_error() {
            seen.lock().writable.push(place);
        }
        line.pace(PAUSE)?;
    }
}

impl Link {
    fn ask_primary(&self, command: &str) -> Result<resp::Frame, String> {
        let client = Client::connect(self.primary.port());
        call(
            &mut client.map_err(|error| format!("the primary: {error}"))?,
            command,
        )
    }

    /// Every node shows what the primary has now, and says that the link is up.
    fn catch_up(&self) -> Result<(), String> {
        let stage = &self.stage;
        let goal = number(&self.ask_primary("LLEN copied")?)
            .unwrap_or(0)
            .max(1);
        stage.serving().into_iter().try_for_each(|place| {
            stage.wait(|| {
                let length = number(&stage.ask_at(place, "LLEN copied")?).unwrap_or(0);
                let status = stage.info(place, "replication", "master_link_status")?;
                ensure(length >= goal && status == "up", || {
                    format!("the link stands still: node {} has {length} of {goal} writes, and master_link_status:{status}", place + 1)
                })
            })
        })
    }
}

impl Workload for Link {
    fn get_on(&mut self, _: Phase) -> Result<(), String> {
        self.catch_up()
    }

    fn finish(mut self: Box<Self>) -> Result<Verdict, String> {
        self.writer.stop();
        let mut seen = self.seen.lock().clone();
        // The writer's last command may still be under way. The checker says if a difference stays.
        let _ = self.stage.wait(|| {
            seen.original = numbers(&self.ask_primary("LRANGE copied 0 -1")?);
            seen.copy = numbers(&self.stage.ask("LRANGE copied 0 -1")?);
            ensure(seen.copy == seen.original, String::new)
        });
        let full_copies = self.primary.client().info("stats", "sync_full");
        seen.full_copies = full_copies.parse().unwrap_or(0);
        Ok(seen.verdict())
    }
}

impl Replica {
    fn differs(&self) -> Option<String> {
        let longer = self.original.len().max(self.copy.len());
        let at = (0..longer).find(|&at| self.original.get(at) != self.copy.get(at))?;
        let (original, copy) = (self.original.get(at), self.copy.get(at));
        Some(format!(
            "the copy differs at element {at}: it has {copy:?}, the primary {original:?}"
        ))
    }

    fn shrinks(&self) -> Option<String> {
        self.readings.iter().enumerate().find_map(|(nth, later)| {
            let mut before = self.readings[..nth].iter();
            let earlier =
                before.find(|one| one.answered < later.sent && one.length > later.length)?;
            Some(format!(
                "the list shrinks from {} to {}, says node {} at {}",
                earlier.length,
                later.length,
                later.place + 1,
                later.answered
            ))
        })
    }

    fn takes_writes(&self) -> Option<String> {
        let node = self.writable.first()? + 1;
        Some(format!(
            "node {node} takes a write of a client, although it is a replica"
        ))
    }

    fn copied_again(&self) -> Option<String> {
        (self.full_copies != 1)
            .then(|| format!("the primary has sent {} full copies", self.full_copies))
    }
}

impl History for Replica {
    const FORGERIES: &[Forgery<Self>] = &[
        ("the copy differs", |seen| seen.copy.pop().map(drop)),
        ("the list shrinks", |seen| {
            seen.readings.last_mut()?.length = 0;
            Some(())
        }),
        ("although it is a replica", |seen| {
            seen.writable.push(0);
            Some(())
        }),
        ("has sent 2 full copies", |seen| {
            seen.full_copies += 1;
            Some(())
        }),
    ];

    fn faults(&self) -> Vec<Option<String>> {
        vec![
            self.differs(),
            self.shrinks(),
            self.takes_writes(),
            self.copied_again(),
        ]
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        vec![
            ("writes copied", self.copy.len()),
            ("reads", self.readings.len()),
        ]
    }
}
