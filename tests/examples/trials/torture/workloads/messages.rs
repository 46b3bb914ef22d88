//! Messages and key events, with subscribers at all nodes.
//!
//! A subscriber hears the messages of each publisher once and in their order, whether they come from PUBLISH, a script or a transaction.
//! It hears nothing that was answered before it subscribed. It hears all that was sent since and acknowledged, or it is disconnected.
//! Subscribers of other nodes are disconnected only when a node freezes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{Forgery, History, Phase, Span, Verdict, Workload, ensure};
use crate::torture::crew::{Crew, Line};
use crate::torture::stage::{Blow, Health, Moment, Setting, Stage, items, text};

pub(super) const OPTIONS: &str = "--notify-keyspace-events K$x";

/// Between two pipelines of a publisher.
const PAUSE: Duration = Duration::from_millis(50);

/// Every second subscriber leaves after this time and comes again, so that some are new at any moment.
const VISIT: Duration = Duration::from_millis(150);

/// How a message comes about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Publish,
    WritingScript,
    ReadingScript,
    Transaction,
    /// The event of a SET.
    Set,
    SetByScript,
    /// The event of a key that expires. It comes at some time after the answer, in no order.
    Expiry,
}

impl Way {
    /// Only the last reply counts.
    fn commands(self, setting: &Setting, from: usize, id: usize) -> Vec<String> {
        let run = setting.run;
        // A sharded cluster keeps the order of events, and of the scripts in a pipeline, only within a slot.
        let (prefix, keys) = match setting.terms.sharded {
            true => (format!("news:{run}:{{{from}}}"), "1 note"),
            false => (format!("news:{run}"), "0"),
        };
        let publish = format!("PUBLISH news:{run} {id}");
        let by_script = format!("redis.call('PUBLISH','news:{run}',{id})");
        let set = "redis.call('SET',KEYS[1],1)";
        match self {
            Self::Publish => vec![publish],
            Self::WritingScript => vec![format!("EVAL {set};{by_script} 1 note")],
            Self::ReadingScript => vec![format!("EVAL {by_script} {keys}")],
            Self::Transaction => ["MULTI", "SET note 1", "SET memo 1", &publish, "EXEC"]
                .map(String::from)
                .into(),
            Self::Set => vec![format!("SET {prefix}:set:{id} 1")],
            Self::SetByScript => vec![format!("EVAL {set} 1 {prefix}:set:{id}")],
            Self::Expiry => vec![format!("SET {prefix}:expired:{id} 1 PX 100")],
        }
    }
}

#[derive(Clone, Copy)]
struct Message {
    /// The place of its publisher.
    from: usize,
    way: Way,
    span: Span,
}

/// One connection of a subscriber.
#[derive(Clone)]
struct Subscription {
    place: usize,
    is_visit: bool,
    /// When it was asked for, and when it was confirmed.
    asked: Moment,
    confirmed: Moment,
    /// The ids of the messages.
    heard: Vec<usize>,
    closed: Option<Moment>,
}

#[derive(Clone, Default)]
struct News {
    /// By their ids.
    messages: Vec<Message>,
    subscriptions: Vec<Subscription>,
    /// An event that only the subscribers of its node may notice.
    harmless: Option<Blow>,
}

struct Messages {
    stage: Arc<Stage>,
    news: Arc<Mutex<News>>,
    publishers: Crew,
    _subscribers: Crew,
}

pub(super) fn start_pubsub(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let ways = &[
        Way::Publish,
        Way::WritingScript,
        Way::Publish,
        Way::ReadingScript,
        Way::Transaction,
    ];
    Ok(start(stage, ways, "SUBSCRIBE news:RUN"))
}

/// PUBLISH alone.
pub(crate) fn start_plain(stage: &Arc<Stage>) -> Box<dyn Workload> {
    start(stage, &[Way::Publish], "SUBSCRIBE news:RUN")
}

pub(super) fn start_events(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let ways = &[Way::Set, Way::SetByScript, Way::Expiry];
    Ok(start(stage, ways, "PSUBSCRIBE __keyspace@0__:news:RUN:*"))
}

fn start(stage: &Arc<Stage>, ways: &'static [Way], subscribe: &str) -> Box<dyn Workload> {
    let news = Arc::<Mutex<News>>::default();
    let (mut publishers, mut subscribers) = (Crew::new(stage), Crew::new(stage));
    for place in 0..stage.setting.places {
        for is_visit in [false, true] {
            let command = subscribe.replace("RUN", &stage.setting.run.to_string());
            let news = Arc::clone(&news);
            subscribers.at(place, move |line| {
                listen(line, &news, &command, place, is_visit)
            });
        }
    }
    for place in stage.setting.writers_at {
        let news = Arc::clone(&news);
        publishers.at(place, move |line| publish(line, &news, ways, place));
    }
    Box::new(Messages {
        stage: Arc::clone(stage),
        news,
        publishers,
        _subscribers: subscribers,
    })
}

impl Workload for Messages {
    fn get_on(&mut self, _: Phase) -> Result<(), String> {
        let (stage, mark) = (&self.stage, Moment::now());
        for place in stage.serving() {
            stage.wait(|| self.news.lock().flows_to(place, mark))?;
        }
        let (is_awake, mark) = (|place| stage.health(place) != Health::Frozen, Moment::now());
        stage.wait(|| self.news.lock().silence(is_awake, mark).map_or(Ok(()), Err))
    }

    fn finish(mut self: Box<Self>) -> Result<Verdict, String> {
        self.publishers.stop();
        let (stage, end) = (&self.stage, Moment::now());
        // The checker says what is still missing after this.
        let _ = stage.wait(|| self.news.lock().silence(|_| true, end).map_or(Ok(()), Err));
        let mut news = self.news.lock().clone();
        news.harmless = stage.harmless_blow();
        Ok(news.verdict())
    }
}

/// Sends pipelines of two messages.
fn publish(line: &mut Line<'_>, news: &Mutex<News>, ways: &[Way], from: usize) -> io::Result<()> {
    let mut ways = ways.iter().copied().cycle();
    loop {
        let pair = ways.by_ref().take(2).map(|way| {
            let (messages, span) = (&mut news.lock().messages, Span::begin());
            let id = messages.len();
            messages.push(Message { from, way, span });
            (id, way.commands(&line.stage.setting, from, id))
        });
        let (ids, commands): (Vec<usize>, Vec<Vec<String>>) = pair.unzip();
        line.post(&commands.concat())?;
        for (id, commands) in ids.into_iter().zip(commands) {
            let reply = line.last_of(commands.len())?;
            if !reply.is_error() && !items(&reply).iter().any(|item| item.is_error()) {
                news.lock().messages[id].span.acknowledge();
            }
        }
        line.pace(PAUSE)?;
    }
}

fn listen(
    line: &mut Line<'_>,
    news: &Mutex<News>,
    subscribe: &str,
    place: usize,
    is_visit: bool,
) -> io::Result<()> {
    let asked = Moment::now();
    line.demand(subscribe)?;
    let confirmed = Moment::now();
    let me = {
        let subscriptions = &mut news.lock().subscriptions;
        subscriptions.push(Subscription {
            place,
            is_visit,
            asked,
            confirmed,
            heard: Vec::new(),
            closed: None,
        });
        subscriptions.len() - 1
    };
    let mut hear = || {
        while !is_visit || Moment::now() < confirmed + VISIT {
            let Some(message) = line.poll()? else {
                continue;
            };
            let words: Vec<&str> = items(&message).iter().map(text).collect();
            news.lock().subscriptions[me].heard.extend(id_of(&words));
        }
        Err(io::ErrorKind::TimedOut.into())
    };
    hear().inspect_err(|_| news.lock().subscriptions[me].closed = Some(Moment::now()))
}

/// `None` for the SET of a key that is to expire; `usize::MAX` for what nobody sends.
fn id_of(words: &[&str]) -> Option<usize> {
    let id = match words {
        ["message", _, id] => id,
        ["pmessage", _, channel, event] => channel.split_once(&format!(":{event}:"))?.1,
        _ => "",
    };
    Some(id.parse().unwrap_or(usize::MAX))
}

impl News {
    /// A subscriber at `place` has heard a message that was sent after `mark`.
    fn flows_to(&self, place: usize, mark: Moment) -> Result<(), String> {
        let is_there = |one: &&Subscription| one.place == place && one.closed.is_none();
        let mut there = self.subscriptions.iter().filter(is_there);
        let is_new = |(_, message): (usize, &Message)| message.span.succeeded_after(mark);
        let hears = there.any(|one| !one.is_visit && self.heard_by(one).any(is_new));
        ensure(hears, || {
            format!("the subscriber at node {} hears nothing new", place + 1)
        })
    }

    fn heard_by(&self, one: &Subscription) -> impl Iterator<Item = (usize, &Message)> {
        let ids = one.heard.iter();
        ids.filter_map(|&id| Some((id, self.messages.get(id)?)))
    }

    /// Messages that were sent while it was subscribed, and acknowledged, and that it has not heard.
    fn missed_by(&self, one: &Subscription) -> impl Iterator<Item = (usize, &Message)> {
        let (heard, confirmed) = (BTreeSet::from_iter(one.heard.clone()), one.confirmed);
        let all = self.messages.iter().enumerate();
        all.filter(move |(id, message)| {
            message.span.succeeded_after(confirmed) && !heard.contains(id)
        })
    }

    fn say(&self, one: &Subscription, what: &str, id: usize) -> String {
        let Message { from, way, span } = self.messages[id];
        let answered = span.answered.map_or("never".into(), |at| at.to_string());
        format!(
            "a subscriber at node {} since {} {what}: message {id} ({way:?} at node {}, sent {}, answered {answered})",
            one.place + 1,
            one.asked,
            from + 1,
            span.sent
        )
    }

    fn silence(&self, is_judged: impl Fn(usize) -> bool, mark: Moment) -> Option<String> {
        let stays = |one: &&Subscription| one.closed.is_none() && !one.is_visit;
        let open = self.subscriptions.iter().filter(stays);
        open.filter(|one| is_judged(one.place)).find_map(|one| {
            let mut missed = self.missed_by(one);
            let (id, _) = missed.find(|(_, message)| message.span.succeeded_before(mark))?;
            Some(self.say(one, "stays connected, but never hears", id))
        })
    }

    fn invented(&self, one: &Subscription) -> Option<String> {
        let id = one.heard.iter().find(|id| **id >= self.messages.len())?;
        let node = one.place + 1;
        Some(format!(
            "a subscriber at node {node} hears {id}, which nobody has sent"
        ))
    }

    fn twice(&self, one: &Subscription) -> Option<String> {
        let mut seen = BTreeSet::new();
        let (id, _) = self.heard_by(one).find(|(id, _)| !seen.insert(*id))?;
        Some(self.say(one, "hears twice", id))
    }

    fn old(&self, one: &Subscription) -> Option<String> {
        let is_old = |old: &Message| old.way != Way::Expiry && old.span.succeeded_before(one.asked);
        let (id, _) = self.heard_by(one).find(|(_, message)| is_old(message))?;
        Some(self.say(one, "hears what was answered before it came", id))
    }

    /// A message without an acknowledgement may come late.
    fn disorder(&self, one: &Subscription) -> Option<String> {
        let mut newest = BTreeMap::new();
        let mut ordered = self
            .heard_by(one)
            .filter(|(_, message)| message.way != Way::Expiry);
        ordered.find_map(|(id, message)| {
            let newest = newest.entry(message.from).or_insert(id);
            *newest = id.max(*newest);
            let what = || {
                format!(
                    "hears out of order, behind {newest} ({:?})",
                    self.messages[*newest].way
                )
            };
            (id < *newest && message.span.answered.is_some()).then(|| self.say(one, &what(), id))
        })
    }

    /// Only messages of one way are compared: those of the log may overtake others that are lost, until the node disconnects.
    fn gap(&self, one: &Subscription) -> Option<String> {
        let last = *one.heard.iter().max()?;
        let mut missed = self.missed_by(one).take_while(|(id, _)| *id < last);
        let (id, _) = missed.find(|(id, missed)| {
            let follows = |(later, heard): (usize, &Message)| {
                later > *id && (heard.from, heard.way) == (missed.from, missed.way)
            };
            missed.way != Way::Expiry && self.heard_by(one).any(follows)
        })?;
        Some(self.say(one, "hears later messages, but not", id))
    }

    fn disturbed(&self, one: &Subscription) -> Option<String> {
        let (blow, closed) = (self.harmless?, one.closed?);
        // A node that joins may drop its first subscribers.
        let is_bystander = blow.spares(one.place) && one.confirmed < blow.began;
        (is_bystander && !one.is_visit).then(|| {
            let node = one.place + 1;
            format!("the subscriber at node {node} is disconnected at {closed}, although nothing happened to its node")
        })
    }

    /// A subscription that is still open and has heard a lot, for forgeries.
    fn longest(&mut self) -> Option<&mut Subscription> {
        let open = self.subscriptions.iter_mut();
        let open = open.filter(|one| one.closed.is_none() && !one.is_visit);
        open.max_by_key(|one| one.heard.len())
    }
}

impl History for News {
    const FORGERIES: &[Forgery<Self>] = &[
        ("which nobody has sent", |news| {
            news.longest()?.heard.push(usize::MAX);
            Some(())
        }),
        ("hears twice", |news| {
            news.longest()?.heard.extend_from_within(..);
            Some(())
        }),
        ("answered before it came", |news| {
            news.longest()?.asked = Moment::now();
            Some(())
        }),
        ("out of order", |news| {
            news.longest()?.heard.reverse();
            Some(())
        }),
        ("hears later messages, but not", |news| {
            let heard = &mut news.longest()?.heard;
            heard.drain(..heard.len() / 2);
            Some(())
        }),
        ("stays connected, but never hears", |news| {
            let heard = &mut news.longest()?.heard;
            heard.truncate(heard.len() / 2);
            Some(())
        }),
        ("although nothing happened", |news| {
            let now = Moment::now();
            news.longest()?.closed = Some(now);
            news.harmless = Some(Blow::elsewhere(now));
            Some(())
        }),
    ];

    fn faults(&self) -> Vec<Option<String>> {
        let rules = [
            Self::invented,
            Self::twice,
            Self::old,
            Self::disorder,
            Self::gap,
            Self::disturbed,
        ];
        let faults = rules.map(|rule| self.subscriptions.iter().find_map(|one| rule(self, one)));
        [&faults[..], &[self.silence(|_| true, Moment::now())]].concat()
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        let acknowledged = self.messages.iter().filter_map(|one| one.span.answered);
        let all = || self.subscriptions.iter();
        let closed = all().filter(|one| !one.is_visit && one.closed.is_some());
        vec![
            ("messages acknowledged", acknowledged.count()),
            ("heard", all().map(|one| one.heard.len()).sum()),
            ("subscribers disconnected", closed.count()),
        ]
    }
}
