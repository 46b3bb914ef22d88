//! Transactions on logs of several slots, which must be strictly serializable. [`tests::serializable`] has them and their checker.

use rand::RngExt as _;
use tests::process::Client;
use tests::serializable::{Form, History};

use crate::torture::load::{End, Worker};

fn words(command: &[String]) -> Vec<&str> {
    command.iter().map(String::as_str).collect()
}

impl Worker {
    /// Sends any transaction; false if the connection is of no more use.
    pub(crate) fn transact(&mut self, client: &mut Client) -> bool {
        let now_ns = self.now();
        let transaction = self
            .history
            .lock()
            .begin(now_ns, |below| self.random.random_range(0..below));
        let mut watched = None;
        if transaction.form == Form::Watching {
            let (key, read) = transaction.watched();
            if !self.watch(client, &key) {
                return false;
            }
            let End::Done(length) = self.ask(client, &words(&read)) else {
                return false;
            };
            watched = self.habits.watch.then_some(length);
            self.hesitate();
        }
        let commands = transaction.commands();
        let commands: Vec<_> = commands.iter().map(|it| words(it)).collect();
        let answer = self.timed(|worker| match transaction.form.is_multi() {
            true => worker.exec(client, &Vec::from_iter(commands.iter().map(Vec::as_slice))),
            false => worker.ask(client, &commands[0]),
        });
        let Some(answer) = answer else {
            self.history.lock().refuse(&transaction);
            return true;
        };
        let Some((reply, ended_ns)) = answer.reply.zip(answer.returned) else {
            return false;
        };
        self.history
            .lock()
            .end(&transaction, &reply, watched.as_ref(), ended_ns);
        true
    }
}

/// Checks the history. A transaction without an answer may still commit, so the logs are read in one step.
pub(crate) fn check(history: &History, client: &mut Client) -> Result<(), String> {
    let mut call = |command: &[&str]| {
        client
            .call(command)
            .map_err(|error| format!("the logs cannot be read: {error}"))
    };
    call(&["MULTI"])?;
    for read in history.final_reads() {
        call(&words(&read))?;
    }
    let logs = call(&["EXEC"])?;
    history.check(
        logs.as_slice()
            .ok_or_else(|| format!("the logs cannot be read: {logs:?}"))?,
    )
}
