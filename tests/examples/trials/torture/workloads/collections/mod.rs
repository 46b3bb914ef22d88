//! A hash, a sorted set, a list and a bitmap of 100 KB to 2 MB change element by element. At the end, every node has exactly these elements.
//!
//! One client makes numbered steps, and repeats each until it is acknowledged. A script or transaction runs only if a counter shows that its
//! step is the next. So each step takes effect once, whatever fails, and the contents are known.

mod model;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use resp::Frame;

use super::{Phase, Verdict, Workload, all_succeed, ensure};
use crate::torture::crew::{Crew, post};
use crate::torture::stage::{Stage, items, number};
use model::Model;

const PAUSE: Duration = Duration::from_millis(5);

/// Runs the commands in its arguments if the counter has the value of the first one. Returns the counter's old value.
const SCRIPT: &str = "local done = tonumber(redis.call('get', KEYS[1])) or 0
    if done ~= tonumber(ARGV[1]) then return done end
    for nth = 2, #ARGV do redis.call(unpack(cjson.decode(ARGV[nth]))) end
    return done";

/// How the commands of a step are sent.
#[derive(Clone, Copy)]
enum Way {
    Pipeline,
    Transaction,
    Script,
    /// The script declares only the counter. In a sharded cluster, it is undone when it reaches another slot, and runs again.
    UndeclaredScript,
}

const WAYS: [Way; 4] = [
    Way::Pipeline,
    Way::Transaction,
    Way::Script,
    Way::UndeclaredScript,
];

/// Sends commands at once, and returns their replies.
type Exchange<'e> = &'e mut dyn FnMut(&[String]) -> io::Result<Vec<Frame>>;

/// The state of the client.
struct Steps {
    /// The counter, and then the collections.
    keys: [String; 5],
    /// It includes the pending step.
    model: Model,
    /// The acknowledged steps, and how many of them have incremented the counter.
    done: usize,
    counted: u64,
    /// The commands of the step that is not acknowledged yet.
    pending: Option<Vec<String>>,
    /// A reply that no correct server gives.
    wrong: Option<String>,
}

struct Collections {
    stage: Arc<Stage>,
    steps: Arc<Mutex<Steps>>,
    client: Crew,
}

/// The counter and the hash share a slot. In every third run, all keys do.
fn keys(run: u64) -> [String; 5] {
    ["counter", "hash", "sorted", "list", "bitmap"].map(|name| {
        match run.is_multiple_of(3) || name == "counter" || name == "hash" {
            true => format!("large:{{{run}}}:{name}"),
            false => format!("large:{run}:{name}"),
        }
    })
}

pub(crate) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let run = stage.setting.run;
    // They have stayed until now for the comparison of digests.
    stage.ask(&format!("DEL {}", keys(run - 1).join(" ")))?;
    let [_, collections @ ..] = keys(run);
    let (model, commands) = Model::new(collections, run);
    stage.wait(|| all_succeed(&mut stage.connect(stage.serving()[0])?, &commands))?;
    let steps = Arc::new(Mutex::new(Steps {
        keys: keys(run),
        model,
        done: 0,
        counted: 0,
        pending: None,
        wrong: None,
    }));
    let (mut client, shared) = (Crew::new(stage), Arc::clone(&steps));
    client.anywhere(move |line| {
        loop {
            shared.lock().advance(&mut |commands| {
                line.post(commands)?;
                commands.iter().map(|_| line.reply()).collect()
            })?;
            line.rest(PAUSE)?;
        }
    });
    Ok(Box::new(Collections {
        stage: Arc::clone(stage),
        steps,
        client,
    }))
}

impl Steps {
    /// Makes the next step, or repeats the pending one. After an error, the connection is of no more use.
    fn advance(&mut self, exchange: Exchange<'_>) -> io::Result<()> {
        let (way, counter) = (WAYS[self.done % WAYS.len()], &self.keys[0]);
        let commands = self.pending.get_or_insert_with(|| match way {
            Way::Pipeline => self.model.add_once(self.done),
            _ => [
                vec![format!("INCR {counter}")],
                self.model.change(self.done),
            ]
            .concat(),
        });
        let mut last_reply = |commands: &[String]| {
            let mut replies = exchange(commands)?;
            match replies.iter().find(|it| it.is_error()) {
                Some(error) => Err(io::Error::other(format!("{error:?}"))),
                None => Ok(replies.pop().expect("a command was sent")),
            }
        };
        let found = match way {
            Way::Pipeline => last_reply(commands).map(|_| None)?,
            Way::Transaction => {
                let watch = [format!("WATCH {counter}"), format!("GET {counter}")];
                let found = number(&last_reply(&watch)?).unwrap_or(0);
                let commands = if found == self.counted {
                    &commands[..]
                } else {
                    &[]
                };
                let (multi, exec) = (["MULTI".to_owned()], ["EXEC".to_owned()]);
                let reply = last_reply(&[&multi[..], commands, &exec].concat())?;
                if reply.is_null() {
                    return Ok(());
                }
                if let Some(error) = items(&reply).iter().find(|it| it.is_error()) {
                    self.wrong.get_or_insert(format!(
                        "a transaction on large collections gets {error:?}"
                    ));
                }
                Some(found)
            }
            Way::Script => number(&last_reply(&[eval(&self.keys, self.counted, commands)])?),
            Way::UndeclaredScript => number(&last_reply(&[eval(
                &self.keys[..1],
                self.counted,
                commands,
            )])?),
        };
        if let Some(found) = found {
            // It is one more if an earlier attempt has succeeded.
            if found != self.counted && found != self.counted + 1 {
                self.wrong
                    .get_or_insert(format!("{counter} is {found} instead of {}", self.counted));
            }
            self.counted += 1;
        }
        (self.done, self.pending) = (self.done + 1, None);
        Ok(())
    }
}

/// The call of [`SCRIPT`]. None of its arguments has a space.
fn eval(keys: &[String], counted: u64, commands: &[String]) -> String {
    let as_json = |command: &String| format!("[\"{}\"]", command.replace(' ', "\",\""));
    let commands = Vec::from_iter(commands.iter().map(as_json)).join(" ");
    let (script, count, keys) = (SCRIPT.replace(' ', "\t"), keys.len(), keys.join(" "));
    format!("EVAL {script} {count} {keys} {counted} {commands}")
}

impl Workload for Collections {
    /// Stops the client, which may wait for a node that has left, and makes a step in each way itself.
    fn get_on(&mut self, _: Phase) -> Result<(), String> {
        self.client.stop();
        let (stage, mut steps) = (&self.stage, self.steps.lock());
        let goal = steps.done + WAYS.len();
        stage.wait(|| {
            let mut client = stage.connect(stage.serving()[0])?;
            let mut exchange = |commands: &[String]| {
                post(&mut client, commands)?;
                commands.iter().map(|_| client.reply()).collect()
            };
            for _ in steps.done..goal {
                let made = steps.advance(&mut exchange);
                made.map_err(|error| format!("large collections cannot be changed: {error}"))?;
            }
            ensure(steps.done == goal, || {
                "a watched counter keeps changing".to_owned()
            })
        })
    }

    fn finish(self: Box<Self>) -> Result<Verdict, String> {
        let (stage, steps) = (&self.stage, self.steps.lock());
        // A follower reads from its own memory.
        let check = |place: usize| {
            let ask = |command: &str| stage.wait(|| stage.ask_at(place, command));
            let wrong = steps.model.check(ask).err()?;
            Some(format!("at node {}, {wrong}", place + 1))
        };
        let differences = stage.serving().into_iter().filter_map(check);
        Ok(Verdict {
            faults: steps.wrong.clone().into_iter().chain(differences).collect(),
            counts: vec![("changes of large collections", steps.done)],
            forge: Box::new(Vec::new),
        })
    }
}
