//! Backups to a directory, with one under way when the event comes.
//!
//! The log goes on being saved, and a backup can be made afterwards. The moment of the event and later ones can be restored. A restore has
//! each write that was acknowledged until its moment, once, and none that was sent after it. A sharded cluster goes back to its
//! last cut before that moment, which is no older than the last `backup_log_time` that a node has told.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tests::process::{Client, Server};

use super::{Forgery, History, Phase, Span, Verdict, Workload, ensure};
use crate::torture::crew::{Crew, Line};
use crate::torture::stage::{Moment, Stage, call, numbers};

pub(super) const OPTIONS: &str = "--backup-url DIR/backups --backup-log-interval 1";

/// Even numbers also go to a list of another slot.
const PUSH_TWICE: &str = "redis.call('RPUSH',KEYS[1],ARGV[1]);redis.call('RPUSH',KEYS[2],ARGV[1])";

/// Between two writes of a client.
const PAUSE: Duration = Duration::from_millis(30);

/// By how much the time of an entry may differ from this program's clock. Nodes estimate each other's clocks, and err under load.
const CLOCK_ERROR: Duration = Duration::from_millis(250);
const CLOCK_ERROR_IF_BUSY: Duration = Duration::from_secs(1);

#[derive(Clone)]
struct Restores {
    /// By the number that each has pushed.
    writes: Vec<Span>,
    /// The list at each moment.
    lists: Vec<(Moment, Result<Vec<u64>, String>)>,
    clock_error: Duration,
    /// Of a sharded cluster, the seconds in which it is known to have made a cut.
    cuts: Option<BTreeSet<Moment>>,
}

struct Backups {
    stage: Arc<Stage>,
    writes: Arc<Mutex<Vec<Span>>>,
    /// The whole second behind each is restored.
    moments: Vec<Moment>,
    /// Each `backup_log_time` that a node has told.
    saved: BTreeSet<Moment>,
    clients: Crew,
}

pub(super) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let writes = Arc::<Mutex<Vec<Span>>>::default();
    let mut clients = Crew::new(stage);
    for place in stage.setting.writers_at {
        let writes = Arc::clone(&writes);
        clients.at(place, move |line| write(line, &writes));
    }
    clients.at(stage.setting.writers_at[1], |line| {
        line.rest_until_the_event()?;
        // The event may make it fail. The node's status says `err` until it is repeated there.
        line.demand("RAFT.BACKUP").map(drop)
    });
    Ok(Box::new(Backups {
        stage: Arc::clone(stage),
        writes,
        moments: Vec::new(),
        saved: BTreeSet::new(),
        clients,
    }))
}

fn write(line: &mut Line<'_>, writes: &Mutex<Vec<Span>>) -> io::Result<()> {
    loop {
        let id = {
            let mut writes = writes.lock();
            writes.push(Span::begin());
            writes.len() - 1
        };
        line.demand(&match id % 2 {
            0 => format!("EVAL {PUSH_TWICE} 2 saved twin {id}"),
            _ => format!("RPUSH saved {id}"),
        })?;
        writes.lock()[id].acknowledge();
        line.pace(PAUSE)?;
    }
}

impl Backups {
    /// Every node says that the writes until `moment` are saved.
    fn wait_until_saved(&mut self, moment: Moment) -> Result<(), String> {
        let stage = &self.stage;
        stage.serving().into_iter().try_for_each(|place| {
            stage.wait(|| {
                let status = stage.info(place, "persistence", "backup_status")?;
                let saved = stage.info(place, "persistence", "backup_log_time")?;
                self.saved.extend(saved.parse().map(|seconds| Moment(Duration::from_secs(seconds))));
                let is_saved = saved.parse().is_ok_and(|seconds: u64| seconds > moment.0.as_secs());
                ensure(status == "ok" && is_saved, || {
                    format!("the log is not saved: node {} has backup_status:{status} and backup_log_time:{saved}", place + 1)
                })
            })
        })
    }

    /// The list in a server that is restored to `moment`.
    fn restore(&self, moment: Moment) -> Result<Vec<u64>, String> {
        let setting = &self.stage.setting;
        let dir = setting.dir.join(format!("restored-{}", moment.0.as_secs()));
        let (url, log) = (setting.dir.join("backups"), dir.with_extension("log"));
        let time = moment.0.as_secs().to_string();
        let options = [
            ["--restore", &url.display().to_string()],
            ["--restore-time", &time],
            ["--logfile", &log.display().to_string()],
        ]
        .map(|pair| pair.map(str::to_owned))
        .concat();
        let options: Vec<&str> = options.iter().map(String::as_str).collect();
        let mut server = Server::start_under(setting.spare_port, &dir, &options, &[]);
        self.stage.wait(|| {
            if server.has_ended() {
                return Ok(Err(format!("the server ends, see {}", log.display())));
            }
            let mut client =
                Client::connect(setting.spare_port).map_err(|error| error.to_string())?;
            let saved = numbers(&call(&mut client, "LRANGE saved 0 -1")?);
            let twin = numbers(&call(&mut client, "LRANGE twin 0 -1")?);
            let is_whole = saved.iter().filter(|id| *id % 2 == 0).eq(&twin);
            Ok(ensure(is_whole, || {
                format!("a transaction is there in part: {saved:?}, {twin:?}")
            })
            .map(|()| saved))
        })?
    }
}

impl Workload for Backups {
    fn get_on(&mut self, phase: Phase) -> Result<(), String> {
        let now = Moment::now();
        if phase == Phase::After {
            self.moments
                .extend(self.stage.blow().map(|blow| blow.struck));
            self.moments.push(now);
        }
        self.wait_until_saved(now)
    }

    fn finish(mut self: Box<Self>) -> Result<Verdict, String> {
        self.stage.ask("RAFT.BACKUP")?;
        let end = Moment::now();
        self.wait_until_saved(end)?;
        let is_sharded = self.stage.setting.terms.sharded;
        if let Some(&cut) = self.saved.last().filter(|_| is_sharded) {
            // This restore must have every write until the end.
            self.moments.push(cut);
            self.wait_until_saved(cut)?;
        }
        self.clients.stop();
        self.moments.push(end);
        let next_second = |at: &Moment| Moment(Duration::from_secs(at.0.as_secs() + 1));
        let moments: BTreeSet<Moment> = self.moments.iter().map(next_second).collect();
        let lists = moments.into_iter().map(|at| (at, self.restore(at)));
        let restores = Restores {
            lists: lists.collect(),
            cuts: is_sharded.then(|| self.saved.clone()),
            writes: self.writes.lock().clone(),
            clock_error: match self.stage.setting.terms.busy {
                true => CLOCK_ERROR_IF_BUSY,
                false => CLOCK_ERROR,
            },
        };
        Ok(restores.verdict())
    }
}

impl Restores {
    fn any(&self, rule: impl Fn(Moment, &[u64]) -> Option<String>) -> Option<String> {
        self.lists.iter().find_map(|(moment, list)| {
            let fault = rule(*moment, list.as_ref().ok()?)?;
            Some(format!("the restore to {moment} {fault}"))
        })
    }

    fn failed(&self) -> Option<String> {
        self.lists.iter().find_map(|(moment, list)| {
            Some(format!(
                "{moment} cannot be restored: {}",
                list.as_ref().err()?
            ))
        })
    }

    fn lacks(&self, moment: Moment, list: &[u64]) -> Option<String> {
        let moment = match &self.cuts {
            Some(cuts) => *cuts.range(..moment).next_back()?,
            None => moment,
        };
        let is_due =
            |span: &Span| span.succeeded_before(Moment(moment.0.saturating_sub(self.clock_error)));
        let mut writes = (0..).zip(&self.writes);
        let (id, span) = writes.find(|(id, span)| is_due(span) && !list.contains(id))?;
        Some(format!(
            "lacks write {id}, which was acknowledged at {}",
            span.answered?
        ))
    }

    fn too_new(&self, moment: Moment, list: &[u64]) -> Option<String> {
        let is_sent = |span: &Span| span.sent < moment + self.clock_error;
        let id = list
            .iter()
            .find(|id| !self.writes.get(**id as usize).is_some_and(is_sent))?;
        Some(format!("has write {id}, which was not sent by then"))
    }

    fn list(&mut self) -> Option<&mut Vec<u64>> {
        self.lists.last_mut()?.1.as_mut().ok()
    }
}

fn twice(_: Moment, list: &[u64]) -> Option<String> {
    let mut seen = BTreeSet::new();
    let id = list.iter().find(|id| !seen.insert(**id))?;
    Some(format!("has write {id} twice"))
}

impl History for Restores {
    const FORGERIES: &[Forgery<Self>] = &[
        ("cannot be restored", |restores| {
            restores.lists.last_mut()?.1 = Err("a hole".to_owned());
            Some(())
        }),
        ("lacks write", |restores| {
            restores.list()?.clear();
            Some(())
        }),
        ("was not sent by then", |restores| {
            let (moment, _) = *restores.lists.last()?;
            let id = *restores.list()?.first()?;
            restores.writes.get_mut(id as usize)?.sent = moment + 2 * restores.clock_error;
            Some(())
        }),
        ("twice", |restores| {
            restores.list()?.extend_from_within(..);
            Some(())
        }),
    ];

    fn faults(&self) -> Vec<Option<String>> {
        vec![
            self.failed(),
            self.any(|moment, list| self.lacks(moment, list)),
            self.any(|moment, list| self.too_new(moment, list)),
            self.any(twice),
        ]
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        let acknowledged = self.writes.iter().filter_map(|span| span.answered);
        vec![
            ("writes", acknowledged.count()),
            ("restores", self.lists.len()),
        ]
    }
}
