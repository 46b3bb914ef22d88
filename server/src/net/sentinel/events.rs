//! The events for subscribers: the difference between two views of the cluster, in the words of Redis Sentinel.
//!
//! | channel | when |
//! |---|---|
//! | `+sdown`, `+odown` of the master | the leader is lost, or none was elected within `election-hold-ms` |
//! | `-odown`, `-sdown` of the master | the same node leads again |
//! | `+switch-master` | another node leads, or the leader has another address |
//! | `+slave`, `+sentinel` | a node has joined or moved; `+slave` also for the former master |
//! | `+sdown`, `-sdown` of a replica and of its Sentinel | a node is lost or removed; it is back |

use node::services::members::{MemberInfo, Topology};

/// A message to subscribers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SentinelEvent {
    pub(super) channel: &'static str,
    pub(super) text: String,
}

/// The cluster as subscribers know it.
#[derive(Clone, Debug)]
pub(super) struct ClusterView {
    /// The leader, or the last one.
    pub(super) master: MemberInfo,
    has_leader: bool,
    members: Vec<MemberInfo>,
    /// The offset from a node's port to its Sentinel port.
    sentinel_distance: i32,
}

impl ClusterView {
    /// `None` until a first leader is known.
    pub(super) fn of(
        members: &Topology,
        before: Option<&Self>,
        sentinel_distance: i32,
    ) -> Option<Self> {
        let master = members.leader().or(before.map(|view| &view.master))?;
        Some(Self {
            master: master.clone(),
            has_leader: members.leader().is_some(),
            members: members.all.clone(),
            sentinel_distance,
        })
    }

    fn find(&self, member: &MemberInfo) -> Option<&MemberInfo> {
        self.members.iter().find(|other| is_same(member, other))
    }

    /// Returns the events of the master `name` between `before` and this view, for subscribers with or without TLS.
    pub(super) fn events_since(
        &self,
        before: &Self,
        name: &str,
        is_tls: bool,
    ) -> Vec<SentinelEvent> {
        let mut news = EventCollector {
            view: self,
            name,
            is_tls,
            events: Vec::new(),
        };
        news.of_master(before);
        for member in &self.members {
            news.of_member(member, before);
        }
        for former in &before.members {
            if self.find(former).is_none() && !former.is_lost {
                news.of_replica("+sdown", former);
                news.of_sentinel("+sdown", former);
            }
        }
        news.events
    }
}

/// Clients know a node by its address.
fn is_same(one: &MemberInfo, other: &MemberInfo) -> bool {
    (one.store, &one.host, one.port, one.tls_port)
        == (other.store, &other.host, other.port, other.tls_port)
}

/// Gathers the events that lead to `view`.
struct EventCollector<'a> {
    view: &'a ClusterView,
    name: &'a str,
    is_tls: bool,
    events: Vec<SentinelEvent>,
}

impl EventCollector<'_> {
    fn add(&mut self, channel: &'static str, text: String) {
        self.events.push(SentinelEvent { channel, text });
    }

    fn place(&self, member: &MemberInfo) -> String {
        format!("{} {}", member.host, member.port_for(self.is_tls))
    }

    fn of_master(&mut self, before: &ClusterView) {
        let (now, name) = (self.view, self.name);
        let (old, new) = (self.place(&before.master), self.place(&now.master));
        let is_lost = now.find(&before.master).is_some_and(|it| it.is_lost);
        if before.has_leader && (is_lost || !now.has_leader) {
            self.add("+sdown", format!("master {name} {old}"));
            self.add("+odown", format!("master {name} {old}"));
        }
        if !is_same(&before.master, &now.master) {
            self.add("+switch-master", format!("{name} {old} {new}"));
        } else if now.has_leader && !before.has_leader {
            self.add("-odown", format!("master {name} {old}"));
            self.add("-sdown", format!("master {name} {old}"));
        }
    }

    fn of_member(&mut self, member: &MemberInfo, before: &ClusterView) {
        let known = before.find(member);
        let was_lost = known.is_some_and(|known| known.is_lost);
        let is_new_replica = known.is_none() || is_same(member, &before.master);
        if is_new_replica {
            self.of_replica("+slave", member);
        }
        if let Some(channel) = change(was_lost && !is_new_replica, member.is_lost) {
            self.of_replica(channel, member);
        }
        if known.is_none() {
            self.of_sentinel("+sentinel", member);
        }
        if let Some(channel) = change(was_lost, member.is_lost) {
            self.of_sentinel(channel, member);
        }
    }

    /// Adds an event about a replica, unless `member` is the master.
    fn of_replica(&mut self, channel: &'static str, member: &MemberInfo) {
        if !is_same(member, &self.view.master) {
            let (host, port) = (&member.host, member.port_for(self.is_tls));
            self.of_instance(channel, format!("slave {host}:{port} {host} {port}"));
        }
    }

    /// Adds an event about a Sentinel, unless it is this node's own.
    fn of_sentinel(&mut self, channel: &'static str, member: &MemberInfo) {
        if !member.is_own {
            let port = super::instances::sentinel_port(member, self.view.sentinel_distance);
            let instance = format!("sentinel {} {} {port}", member.name, member.host);
            self.of_instance(channel, instance);
        }
    }

    fn of_instance(&mut self, channel: &'static str, instance: String) {
        let master = self.place(&self.view.master);
        self.add(channel, format!("{instance} @ {} {master}", self.name));
    }
}

fn change(was_lost: bool, is_lost: bool) -> Option<&'static str> {
    (was_lost != is_lost).then_some(if is_lost { "+sdown" } else { "-sdown" })
}

#[cfg(test)]
mod tests {
    use storage::ids::StoreId;

    use super::*;

    /// As node 2 sees these nodes, after `before`.
    fn view(
        ids: &[u64],
        leader: Option<u64>,
        lost: &[u64],
        before: Option<&ClusterView>,
    ) -> ClusterView {
        let member = |&id: &u64| MemberInfo {
            store: StoreId(id),
            name: format!("n{id}"),
            host: "h".to_owned(),
            hostname: String::new(),
            port: id as u16,
            tls_port: 100 + id as u16,
            bus_port: 0,
            is_own: id == 2,
            is_lost: lost.contains(&id),
            offset: 0,
        };
        let members = Topology {
            all: ids.iter().map(member).collect(),
            leader: leader.map(StoreId),
            endpoint_type: Default::default(),
            term: 1,
        };
        ClusterView::of(&members, before, 20).expect("a leader")
    }

    fn heard(before: &ClusterView, now: &ClusterView, is_tls: bool) -> Vec<String> {
        let events = now.events_since(before, "m", is_tls).into_iter();
        events
            .map(|it| format!("{} {}", it.channel, it.text))
            .collect()
    }

    #[test]
    fn a_failover_is_reported_in_order_with_or_without_a_time_between_leaders() {
        let first = view(&[1, 2, 3], Some(1), &[], None);
        let between = view(&[1, 2, 3], None, &[1], Some(&first));
        let second = view(&[1, 2, 3], Some(3), &[1], Some(&first));
        let reported = [
            "+sdown master m h 1",
            "+odown master m h 1",
            "+switch-master m h 1 h 3",
            "+slave slave h:1 h 1 @ m h 3",
            "+sdown slave h:1 h 1 @ m h 3",
            "+sdown sentinel n1 h 21 @ m h 3",
        ];
        assert_eq!(heard(&first, &second, false), reported);
        assert_eq!(
            heard(&first, &between, false),
            [reported[0], reported[1], "+sdown sentinel n1 h 21 @ m h 1"]
        );
        assert_eq!(heard(&between, &second, false), reported[2..5]);
        assert_eq!(
            heard(&between, &first, false),
            [
                "-odown master m h 1",
                "-sdown master m h 1",
                "-sdown sentinel n1 h 21 @ m h 1"
            ]
        );
        for same in [first, between, second] {
            assert_eq!(heard(&same, &same, false), [""; 0]);
        }
    }

    #[test]
    fn a_handover_reports_no_node_as_down() {
        let [first, second] = [1, 3].map(|leader| view(&[1, 2, 3], Some(leader), &[], None));
        assert_eq!(
            heard(&first, &second, true),
            [
                "+switch-master m h 101 h 103",
                "+slave slave h:101 h 101 @ m h 103"
            ]
        );
    }

    #[test]
    fn members_come_and_go() {
        let [two, three] = [&[1, 2][..], &[1, 2, 3]].map(|ids| view(ids, Some(1), &[], None));
        assert_eq!(
            heard(&two, &three, false),
            [
                "+slave slave h:3 h 3 @ m h 1",
                "+sentinel sentinel n3 h 23 @ m h 1"
            ]
        );
        assert_eq!(
            heard(&three, &two, false),
            [
                "+sdown slave h:3 h 3 @ m h 1",
                "+sdown sentinel n3 h 23 @ m h 1"
            ]
        );
    }
}
