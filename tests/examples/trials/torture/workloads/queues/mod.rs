//! Jobs that clients push, and workers on all nodes that wait for them. [`history`] has the rules.
//!
//! *Busy* queues get jobs all the time, so takes are under way when the event comes. *Quiet* queues get jobs only when the other nodes
//! have had time to notice the event. All of these must reach a worker at once: the waits of a dead or frozen node have ended by then.

mod history;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use resp::Frame;

use super::{History as _, Phase, Span, Verdict, Workload, ensure};
use crate::torture::crew::{Crew, Line};
use crate::torture::stage::{Health, Moment, Stage, items, number, numbers, text};
use history::{Delivery, Jobs, Queue, Take, Worker};

/// Between two bursts of a pusher: workers are to wait most of the time.
const PAUSE: Duration = Duration::from_millis(50);

/// Most jobs in a burst.
const BURST: usize = 3;

/// The timeout of every second worker of a busy queue. The others wait for ever.
const TIMEOUT: Duration = Duration::from_millis(200);

/// Jobs from this number on tell a worker to end. It has read all its earlier jobs by then.
const FIRST_END: u64 = 1 << 40;

type Shared = Arc<Mutex<Queue>>;

struct Queues {
    stage: Arc<Stage>,
    busy: Vec<Shared>,
    quiet: Vec<Shared>,
    pushers: Crew,
    workers: Crew,
}

/// Workers of all kinds.
pub(crate) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let all = [Take::Pop, Take::PopMin, Take::Group, Take::Move];
    start_with(stage, &all, &all[..3])
}

/// Only workers whose jobs stay on the server. They lose nothing, whatever fails.
pub(crate) fn start_reliable(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    start_with(stage, &[Take::Group, Take::Move], &[])
}

fn start_with(
    stage: &Arc<Stage>,
    busy: &[Take],
    quiet: &[Take],
) -> Result<Box<dyn Workload>, String> {
    let mut workers = Crew::new(stage);
    let mut open = |takes: &[Take], name: &str, timeouts: &[Duration]| {
        let queues = takes.iter().map(|&take| {
            let key = format!("{name}:{}:{}", take.command(), stage.setting.run);
            open(stage, Queue::new(take, key), timeouts, &mut workers)
        });
        queues.collect::<Result<Vec<Shared>, String>>()
    };
    let busy = open(busy, "busy", &[Duration::ZERO, TIMEOUT])?;
    let quiet = open(quiet, "quiet", &[Duration::ZERO])?;
    let mut pushers = Crew::new(stage);
    for place in stage.setting.writers_at {
        let busy = busy.clone();
        pushers.at(place, move |line| push(line, &busy));
    }
    Ok(Box::new(Queues {
        stage: Arc::clone(stage),
        busy,
        quiet,
        pushers,
        workers,
    }))
}

/// Starts a worker for each timeout at each node.
fn open(
    stage: &Stage,
    queue: Queue,
    timeouts: &[Duration],
    workers: &mut Crew,
) -> Result<Shared, String> {
    if queue.take == Take::Group {
        let create = format!("XGROUP CREATE {} workers 0 MKSTREAM", queue.key);
        stage.wait(|| match stage.ask_at(stage.serving()[0], &create) {
            // An attempt whose answer was lost has made it.
            Err(error) if error.contains("BUSYGROUP") => Ok(()),
            result => result.map(drop),
        })?;
    }
    let shared = Arc::new(Mutex::new(queue));
    for place in 0..stage.setting.places {
        for &timeout in timeouts {
            let mut queue = shared.lock();
            let me = queue.workers.len();
            queue.workers.push(Worker::new(place));
            let (command, shared) = (take_command(&queue, me, timeout), Arc::clone(&shared));
            workers.at(place, move |line| work(line, &shared, me, &command));
        }
    }
    Ok(shared)
}

impl Workload for Queues {
    fn get_on(&mut self, _: Phase) -> Result<(), String> {
        let (stage, mark) = (&self.stage, Moment::now());
        for queue in &self.busy {
            stage.wait(|| are_served(stage, &queue.lock(), mark))?;
        }
        for queue in &self.quiet {
            stage.wait(|| {
                all_arrived(&queue.lock(), mark)?;
                let served = are_served(stage, &queue.lock(), mark);
                if served.is_err() {
                    offer(stage, queue)?;
                }
                served
            })?;
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> Result<Verdict, String> {
        self.pushers.stop();
        let all = || self.busy.iter().chain(&self.quiet);
        let mut next_end = FIRST_END;
        let ended = all().try_for_each(|queue| end_workers(&self.stage, queue, &mut next_end));
        self.workers.stop();
        // A worker that is stopped in the middle of a take makes its job look lost, or present in two lists.
        ended.map_err(|hang| format!("{hang}. The jobs cannot be checked"))?;
        let mut queues: Vec<Queue> = all().map(|queue| queue.lock().clone()).collect();
        for queue in &mut queues {
            read_what_is_stored(&self.stage, queue)?;
        }
        let jobs = Jobs {
            queues,
            blow: self.stage.blow(),
            terms: self.stage.setting.terms,
        };
        Ok(jobs.verdict())
    }
}

/// Each worker of a node that serves has got an answer since `mark`, and no worker of a removed node still waits.
fn are_served(stage: &Stage, queue: &Queue, mark: Moment) -> Result<(), String> {
    queue.workers.iter().try_for_each(|worker| {
        let hangs = match stage.health(worker.place) {
            Health::Serves => worker.served < Some(mark),
            Health::Removed => worker.waits_since.is_some_and(|since| since < mark),
            Health::Frozen | Health::Down => false,
        };
        ensure(!hangs, || queue.hangs(worker))
    })
}

fn all_arrived(queue: &Queue, mark: Moment) -> Result<(), String> {
    let mut missing = queue.undelivered();
    match missing.find(|(_, push)| push.sent > mark) {
        None => Ok(()),
        Some((job, push)) => Err(format!(
            "job {job} of {}, pushed at {}, reaches no worker although some wait",
            queue.key, push.sent
        )),
    }
}

/// Pushes a job for each worker.
fn offer(stage: &Stage, shared: &Shared) -> Result<(), String> {
    let count = shared.lock().workers.len();
    for _ in 0..count {
        let (job, command) = next_push(&mut shared.lock());
        stage.ask_at(stage.serving()[0], &command)?;
        shared.lock().pushes[job].acknowledge();
    }
    Ok(())
}

fn end_workers(stage: &Stage, shared: &Shared, next_end: &mut u64) -> Result<(), String> {
    stage.wait(|| {
        let queue = shared.lock();
        let goes_on = |worker: &&Worker| match stage.health(worker.place) {
            Health::Serves => !worker.has_ended,
            _ => worker.waits_since.is_some(),
        };
        let left: Vec<&Worker> = queue.workers.iter().filter(goes_on).collect();
        let Some(complaint) = left.first().map(|worker| queue.hangs(worker)) else {
            return Ok(());
        };
        let ends = *next_end..*next_end + left.len() as u64;
        *next_end = ends.end;
        let commands: Vec<String> = ends.map(|end| push_command(&queue, end)).collect();
        drop(queue);
        for command in commands {
            stage.ask_at(stage.serving()[0], &command)?;
        }
        Err(complaint)
    })
}

fn read_what_is_stored(stage: &Stage, queue: &mut Queue) -> Result<(), String> {
    let key = &queue.key;
    let list = |command: String| stage.ask(&command).map(|reply| numbers(&reply));
    match queue.take {
        Take::Pop => queue.left = list(format!("LRANGE {key} 0 -1"))?,
        Take::PopMin => queue.left = list(format!("ZRANGE {key} 0 -1"))?,
        Take::Move => {
            queue.left = list(format!("LRANGE {key} 0 -1"))?;
            queue.kept = list(format!("LRANGE {key}:taken 0 -1"))?;
        }
        Take::Group => {
            let pending = stage.ask(&format!("XPENDING {key} workers - + 1000000"))?;
            let entries = stage.ask(&format!("XRANGE {key} - +"))?;
            let id = |entry: &Frame| items(entry).first().map(|id| text(id).to_owned());
            let pending: BTreeSet<_> = items(&pending).iter().map(id).collect();
            // Workers have read up to the ends, so an earlier entry that is not pending will never be delivered.
            let kept = items(&entries).iter();
            let kept = kept.filter(|entry| pending.contains(&id(entry)));
            queue.kept = kept.filter_map(job_of_entry).collect();
        }
    }
    let is_job = |job: &u64| !(FIRST_END..u64::MAX).contains(job);
    queue.left.retain(is_job);
    queue.kept.retain(is_job);
    Ok(())
}

fn push(line: &mut Line<'_>, queues: &[Shared]) -> io::Result<()> {
    for burst in (1..=BURST).cycle() {
        let each = queues.iter().flat_map(|queue| vec![queue; burst]);
        let (jobs, commands): (Vec<_>, Vec<_>) = each
            .map(|queue| {
                let (job, command) = next_push(&mut queue.lock());
                ((queue, job), command)
            })
            .unzip();
        line.post(&commands)?;
        for (queue, job) in jobs {
            if !line.reply()?.is_error() {
                queue.lock().pushes[job].acknowledge();
            }
        }
        line.pace(PAUSE)?;
    }
    Ok(())
}

/// A new job, and the command that pushes it.
fn next_push(queue: &mut Queue) -> (usize, String) {
    let job = queue.pushes.len();
    queue.pushes.push(Span::begin());
    (job, push_command(queue, job as u64))
}

fn push_command(queue: &Queue, job: u64) -> String {
    let key = &queue.key;
    match queue.take {
        Take::Pop | Take::Move => format!("RPUSH {key} {job}"),
        Take::PopMin => format!("ZADD {key} {job} {job}"),
        Take::Group => format!("XADD {key} * job {job}"),
    }
}

fn take_command(queue: &Queue, me: usize, timeout: Duration) -> String {
    let (key, seconds, ms) = (&queue.key, timeout.as_secs_f64(), timeout.as_millis());
    match queue.take {
        Take::Pop => format!("BLPOP {key} {seconds}"),
        Take::PopMin => format!("BZPOPMIN {key}:urgent {key} {seconds}"),
        Take::Move => format!("BLMOVE {key} {key}:taken LEFT RIGHT {seconds}"),
        Take::Group => format!("XREADGROUP GROUP workers {me} COUNT 1 BLOCK {ms} STREAMS {key} >"),
    }
}

/// Takes jobs until one tells it to end. It reads until its connection closes.
fn work(line: &mut Line<'_>, shared: &Shared, me: usize, command: &str) -> io::Result<()> {
    loop {
        let sent = Moment::now();
        shared.lock().workers[me].waits_since = Some(sent);
        let reply = line.call(command);
        let mut queue = shared.lock();
        let take = queue.take;
        let worker = &mut queue.workers[me];
        worker.waits_since = None;
        let reply = reply.inspect_err(|_| worker.broken_waits.push(sent))?;
        if reply.is_error() {
            worker.errors.insert(text(&reply).to_owned());
            drop(queue);
            line.rest(PAUSE)?;
            continue;
        }
        worker.served = Some(Moment::now());
        if reply.is_null() {
            continue;
        }
        let job = job_of_reply(take, &reply).unwrap_or(u64::MAX);
        if (FIRST_END..u64::MAX).contains(&job) {
            worker.has_ended = true;
            return Ok(());
        }
        let place = worker.place;
        queue.deliveries.push(Delivery { job, place });
    }
}

fn job_of_reply(take: Take, reply: &Frame) -> Option<u64> {
    match take {
        Take::Pop | Take::PopMin => number(items(reply).get(1)?),
        Take::Move => number(reply),
        Take::Group => {
            let entries = items(items(reply).first()?).get(1)?;
            job_of_entry(items(entries).first()?)
        }
    }
}

fn job_of_entry(entry: &Frame) -> Option<u64> {
    number(items(items(entry).get(1)?).get(1)?)
}
