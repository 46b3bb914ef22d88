//! The cluster secrets that a node knows: more than one while an operator changes them node by node.

use std::sync::Arc;

use arc_swap::ArcSwap;

/// This node proves one of them, the first by preference, and accepts a proof of any.
#[derive(Default)]
pub(crate) struct Secrets(ArcSwap<Vec<Vec<u8>>>);

impl Secrets {
    pub(crate) fn new(list: Vec<Vec<u8>>) -> Self {
        Self(ArcSwap::from_pointee(list))
    }

    /// Replaces the secrets, from the next handshake on. Open links stay up.
    pub(crate) fn replace(&self, list: Vec<Vec<u8>>) {
        self.0.store(Arc::new(list));
    }

    /// All accepted secrets.
    pub(crate) fn all(&self) -> Arc<Vec<Vec<u8>>> {
        self.0.load_full()
    }

    /// The secret to prove to a node that has refused `refusals` proofs so far. The secrets are tried in turn.
    pub(crate) fn to_prove(&self, refusals: usize) -> Vec<u8> {
        let all = self.0.load();
        let nth = refusals.checked_rem(all.len()).unwrap_or(0);
        all.get(nth).cloned().unwrap_or_default()
    }

    /// Whether there is another secret to try.
    pub(crate) fn are_several(&self) -> bool {
        self.0.load().len() > 1
    }
}

#[cfg(test)]
mod tests {
    use super::Secrets;

    #[test]
    fn secrets_are_tried_in_turn_after_refusals() {
        let secrets = Secrets::new(vec![b"new".to_vec(), b"old".to_vec()]);
        let proved = |refusals| secrets.to_prove(refusals);
        assert_eq!(
            [proved(0), proved(1), proved(2)],
            [&b"new"[..], b"old", b"new"]
        );
        assert!(secrets.are_several());
        secrets.replace(vec![b"new".to_vec()]);
        assert_eq!(secrets.to_prove(1), b"new");
        assert!(!secrets.are_several());
        assert_eq!(Secrets::default().to_prove(1), b"");
    }
}
