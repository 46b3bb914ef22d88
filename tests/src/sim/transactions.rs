//! Clients whose transactions cross Regions. [`crate::serializable`] has the transactions and their checker.

use std::cell::RefCell;
use std::rc::Rc;

use resp::Frame;
use state_machine::framing;
use storage::proto::command::{Request, Transaction};

use super::scene::Scene;
use super::store::Store;
use crate::serializable::{Form, History};

const LOGS_DB: u32 = 5;

/// The histories of a world. Clients move on to new logs after each accepted loss.
#[derive(Default)]
pub(super) struct Histories(RefCell<Vec<Rc<RefCell<History>>>>);

impl Histories {
    fn current(&self) -> Rc<RefCell<History>> {
        let mut all = self.0.borrow_mut();
        if all.last().is_none_or(|it| it.borrow().has_losses()) {
            let history = History::new(format!("log:{}:", all.len()));
            all.push(Rc::new(history.into()));
        }
        Rc::clone(&all[all.len() - 1])
    }

    /// Unsynced entries may be lost. No transaction may be lost in part.
    pub(super) fn accept_loss(&self) {
        self.current().borrow_mut().may_lose_writes = true;
    }

    /// See [`History::note_loss`].
    pub(super) fn note_loss(&self, is_lost: impl Fn(&str) -> bool, now_ns: u64) {
        for history in &*self.0.borrow() {
            history.borrow_mut().note_loss(&is_lost, now_ns);
        }
    }
}

fn request_of(commands: &[Vec<String>], transaction: Option<Transaction>) -> Request {
    let framed = framing::of(commands);
    Request {
        db: LOGS_DB,
        protocol: 2,
        commands: framed,
        transaction: transaction.map(Box::new),
        ..Request::default()
    }
}

impl Store {
    /// Sends any transaction. `None` if it got no further than WATCH.
    pub(super) async fn transact(self: &Rc<Self>) -> Option<()> {
        let (scene, history): (&Scene, _) = (&self.scene, self.scene.histories.current());
        let transaction = history
            .borrow_mut()
            .begin(scene.tasks.time_ns(), |below| scene.any(0..below));
        let multi = transaction.form.is_multi().then(Transaction::default);
        let (request, mut watched) = (request_of(&transaction.commands(), multi), None);
        let reply = if transaction.form == Form::Watching {
            let (key, read) = transaction.watched();
            let watch = self.watch_key(LOGS_DB, &key).await?;
            let seen = self.ask(request_of(&[read], None), 1).await.pop();
            watched = Some(seen.filter(|it| !matches!(it, Frame::Error(_)))?);
            scene.rest_ms(0..10).await;
            self.exec(request, &watch).await
        } else {
            self.ask(request, 1).await.pop()?
        };
        tracing::info!(target: "sim", "{transaction:?}, asked of {}: {reply:?}", self.id);
        history.borrow_mut().end(
            &transaction,
            &reply,
            watched.as_ref(),
            scene.tasks.time_ns(),
        );
        Some(())
    }

    /// Reads all logs, and checks their histories.
    pub(super) async fn check_transactions(self: Rc<Self>) {
        for history in self.scene.histories.0.take() {
            let reads = history.borrow().final_reads();
            let logs = self.ask(request_of(&reads, None), reads.len()).await;
            history
                .borrow()
                .check(&logs)
                .unwrap_or_else(|violation| panic!("{violation}"));
            self.scene.summary.borrow_mut().transactions += history.borrow().acknowledged();
        }
    }
}
