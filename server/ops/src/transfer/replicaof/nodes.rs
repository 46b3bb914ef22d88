//! Parses a reply to CLUSTER NODES. A node is right about itself, but its view of the other nodes may be stale.
//!
//! Addresses are the exception. After a restart at a new IP address, a node still reports its old one. Only the others know the new one.

use anyhow::{Context, ensure};
use storage::proto::shard::{Address, SlotRange};
use storage::shard::Slots;

/// A node of a Redis Cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RedisNode {
    pub(super) id: String,
    /// The address at which the other nodes reach it. For the answering node, the address that was asked.
    pub(super) address: Address,
    /// The address with its announced host name, which may be a mere label.
    pub(super) by_name: Option<Address>,
    /// The id of its master, if it is a replica.
    pub(super) master: Option<String>,
    /// A majority of the masters has marked it as failed.
    pub(super) has_failed: bool,
    /// Empty for a replica.
    pub(crate) slots: Slots,
    /// A slot is importing or migrating.
    pub(crate) moves_slots: bool,
}

pub(crate) struct RedisNodes {
    /// The node that has answered.
    pub(crate) own: RedisNode,
    /// The other nodes, except those without an address or still in the handshake.
    pub(crate) others: Vec<RedisNode>,
}

impl RedisNodes {
    /// Parses the reply of the node at `asked`.
    pub(crate) fn parse(text: &str, asked: &Address) -> anyhow::Result<Self> {
        let (mut own, mut others) = (None, Vec::new());
        for line in text.lines().filter(|line| !line.is_empty()) {
            let words: Vec<_> = line.split(' ').collect();
            let flags = words.get(2).unwrap_or(&"").split(',');
            let has = |flag| flags.clone().any(|it| it == flag);
            let mut node = node(&words).context("the reply to CLUSTER NODES is not understood")?;
            node.has_failed = has("fail");
            if has("myself") {
                (node.address, node.by_name) = (asked.clone(), None);
                own = Some(node);
            } else if !has("noaddr") && !has("handshake") {
                others.push(node);
            }
        }
        let own = own.context("the reply to CLUSTER NODES lacks the node itself")?;
        Ok(Self { own, others })
    }

    /// All nodes, the answering one first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &RedisNode> {
        std::iter::once(&self.own).chain(&self.others)
    }
}

impl RedisNode {
    /// The addresses to try. The host name comes first, because certificates are issued for it.
    pub(super) fn addresses(&self) -> impl Iterator<Item = &Address> {
        self.by_name.iter().chain([&self.address])
    }

    /// Fails unless the node has exactly these slots, and no slot is importing or migrating.
    pub(super) fn check_slots(&self, expected: &Slots) -> anyhow::Result<()> {
        let (Address { host, port }, slots) = (&self.address, &self.slots);
        ensure!(
            !self.moves_slots,
            "the source moves slots: {host} {port} is migrating or importing a slot"
        );
        ensure!(
            slots == expected,
            "the source has moved slots: {host} {port} has {slots}, but {expected} had one master when the copy began"
        );
        Ok(())
    }
}

/// `id ip:port@bus[,hostname,…] flags master ping pong epoch link slots…`
fn node(words: &[&str]) -> Option<RedisNode> {
    let [id, address, _, master, _, _, _, _, slots @ ..] = words else {
        return None;
    };
    let mut parts = address.split(',');
    let (ip, port) = parts.next()?.split('@').next()?.rsplit_once(':')?;
    let port = port.parse::<u16>().ok()?.into();
    let at = |host: &str| Address {
        host: host.to_owned(),
        port,
    };
    let (open, owned): (Vec<&str>, _) = slots.iter().partition(|it| it.starts_with('['));
    Some(RedisNode {
        id: (*id).to_owned(),
        address: at(ip),
        by_name: parts
            .next()
            .filter(|name| !name.is_empty() && *name != ip)
            .map(at),
        master: (*master != "-").then(|| (*master).to_owned()),
        has_failed: false,
        slots: owned.into_iter().map(range).collect::<Option<_>>()?,
        moves_slots: !open.is_empty(),
    })
}

fn range(text: &str) -> Option<SlotRange> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    (first <= last && last <= SlotRange::ALL.last).then_some(SlotRange { first, last })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_come_before_addresses_and_nodes_without_one_are_left_out() {
        let text = "a 10.0.0.1:7000@17000,redis-a myself,master - 0 0 1 connected 0-99 200 [100-<-b]\n\
                    b ::1:7001@17001,,shard-id=s master,fail? - 0 0 2 connected 100-199\n\
                    c 10.0.0.3:7002@17002,redis-c slave,fail b 0 0 2 disconnected\n\
                    d :0@0 master,noaddr - 0 0 0 disconnected\n";
        let asked = Address {
            host: "door".to_owned(),
            port: 1,
        };
        let nodes = RedisNodes::parse(text, &asked).expect("a reply");
        let reported = nodes.all().map(|it| {
            let addresses: Vec<_> = it
                .addresses()
                .map(|at| format!("{} {}", at.host, at.port))
                .collect();
            let flags = (it.master.is_some(), it.has_failed, it.moves_slots);
            (addresses.join(", "), it.slots.len(), flags)
        });
        let expected = [
            ("door 1".to_owned(), 101, (false, false, true)),
            ("::1 7001".to_owned(), 100, (false, false, false)),
            (
                "redis-c 7002, 10.0.0.3 7002".to_owned(),
                0,
                (true, true, false),
            ),
        ];
        assert_eq!(reported.collect::<Vec<_>>(), expected);
        for wrong in ["a b", "a :1@2 myself - 0 0 1 connected 0-16384", ""] {
            assert!(RedisNodes::parse(wrong, &asked).is_err(), "{wrong}");
        }
    }
}
