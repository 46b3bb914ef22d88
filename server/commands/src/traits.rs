//! Special rules for running a command, kept in its row beside the handler. Code that runs commands reads the row instead of comparing
//! command names.

use keyspace::dataset::{KeyNeed, Taken};
use keyspace::types::{Kind, Limits};
use storage::level::Level;

use super::cost::Cost;
use super::needs::{KeyNeeds, NeedsFn};
use super::spec::{Command, DataCommand, Flags, Group};
use super::spread::{Cover, KeyQuery, Spread};
use super::unchanged::Probe;
use super::waiting::{Blocking, CountFn, ReadCursor};
use super::work::{StepsFn, Work};

/// Whether a command may take much longer than the size of its arguments suggests: seconds, on large collections. Such a command runs where
/// it delays only clients that need the data. A thread that also answers heartbeats must not execute it, or the node would lose its
/// leadership.
#[derive(Clone, Copy, Debug)]
pub enum Time {
    /// It may take long unless it is [`Flags::FAST`].
    AsFlagged,
    /// It never takes long.
    Quick,
    /// It may take long.
    Long,
    /// It takes long only in rare calls. A single node treats it as quick, because no other node waits for its heartbeats.
    SeldomLong,
    /// It may take long if the function returns true for its arguments, the name first.
    LongIf(fn(&[&[u8]]) -> bool),
}

/// Where a command's arguments hold a Unix time. The leader translates it to the Region's time ([`keyspace::skew`]).
#[derive(Clone, Copy, Debug)]
pub enum UnixTime {
    /// The second argument after the name. Holds its unit in milliseconds, and the equivalent command that takes milliseconds.
    Second(i64, &'static str),
    /// After an option, searched from this position on. Each tuple has the option, its unit, and the equivalent option for milliseconds.
    Option(usize, &'static [(&'static str, i64, &'static str)]),
    /// After EXAT or PXAT. The function returns how many arguments from a position on are keys, values or fields, and so never options.
    Among(fn(&[&[u8]], usize) -> usize),
    /// As in RESTORE, if ABSTTL is given.
    Restore,
}

impl UnixTime {
    /// The options of SET and related commands.
    pub const AT: &[(&str, i64, &str)] = &[("EXAT", 1_000, "PXAT"), ("PXAT", 1, "PXAT")];
}

/// How the array reply of a write shows that one of its items was not written. Replication from Redis stops at such a write.
#[derive(Clone, Copy, Debug)]
pub enum ItemFailure {
    /// By an error at any depth.
    Error,
    /// By an error, or by the integer -1, which stands for this message.
    MinusOne(&'static str),
    /// Never. Any server with the same data returns the same nested errors and makes the same changes, so no write is lost.
    Never,
}

/// A test of a command's arguments, the name first.
pub type ArgsTest = fn(&[&[u8]]) -> bool;

/// See [`Traits::redefines_index`].
pub type RedefinesIndex = fn(&keyspace::dataset::Txn<'_>, &[&[u8]]) -> bool;

/// See [`Traits::adds_labels`].
pub type LabelsTest = fn(&[&[u8]], has_labels: bool) -> bool;

/// The special rules for running one command. "It" in the fields is the command.
#[derive(Clone, Copy, Debug)]
pub struct Traits {
    /// For a write: checks whether it would change anything.
    pub probe: Option<Probe>,
    /// Returns the parts of collections that it needs. `None`: the whole values at its keys.
    pub selection: Option<NeedsFn>,
    /// It never reads the contents of the values at its keys.
    pub ignores_values: bool,
    /// The index (from 0) among its keys of the key that it overwrites, whatever that holds.
    pub overwrites: Option<usize>,
    /// Which element it pops when no count follows the key.
    pub takes: Option<Taken>,
    /// It also reads keys that elements name.
    pub follows_elements: bool,
    /// Whether it also uses the keys that its values [link](crate::links) to.
    pub follows_links: Option<ArgsTest>,
    /// Whether it would change the definition of the search index that it names. Its user then needs access to all keys of that index.
    pub redefines_index: Option<RedefinesIndex>,
    /// It creates a missing time series with the rules of `ts-compaction-policy`.
    pub takes_default_rules: bool,
    /// Whether it may add to the index of labels, given whether its first key has labels.
    pub adds_labels: Option<LabelsTest>,
    /// How it finds its keys, if it names none.
    pub query: Option<&'static KeyQuery>,
    /// It counts keys, so expired keys must be removed first.
    pub counts_keys: bool,
    /// The arguments after its subcommand are digests of scripts that it looks up.
    pub finds_scripts: bool,
    /// The slots that it needs in a sharded cluster.
    pub spread: Spread,
    /// It names a fieldset of its client, which must be [resolved](crate::hash::import) before it runs.
    pub names_fieldset: bool,
    /// It selects a database.
    pub selects: bool,
    /// It runs at once inside MULTI, instead of being queued.
    pub never_waits: bool,
    /// Subscribers may send it, even with RESP2.
    pub while_subscribed: bool,
    /// It replies with push messages, which CLIENT REPLY does not suppress.
    pub answers_with_pushes: bool,
    /// It subscribes to messages.
    pub subscribes: bool,
    /// It may begin to track the keys that its client reads.
    pub tracks: bool,
    /// It publishes a message. The channel is a shard channel if it is in a key's position.
    pub publishes: bool,
    /// Whether it may take long.
    pub time: Time,
    /// For a write that can be executed speculatively: the elements that it visits.
    pub work: Option<Work>,
    /// Its extra cost in a script.
    pub cost: Cost,
    /// For a write that may change several keys: splits it into steps, each executed speculatively. The handler takes their results.
    pub steps: Option<StepsFn>,
    /// It records the delivery time of stream entries, so its speculative execution needs a time.
    pub delivers: bool,
    /// Below this level it had no optional arguments, and so a fixed arity.
    pub options_since: Option<Level>,
    /// The position of an argument that is a DUMP payload.
    pub payload: Option<usize>,
    /// The position of an argument that it stores, unread, as the string at its only key.
    pub whole_value: Option<usize>,
    /// Where its arguments hold a Unix time.
    pub unix_time: Option<&'static UnixTime>,
    /// How it blocks when it finds nothing.
    pub waits: Option<Blocking>,
    /// For a blocking read: the forms in which it waits, and ends its wait.
    pub cursor: Option<&'static ReadCursor>,
    /// Counts, from its arguments, the elements that it adds to its last key. It can serve that many blocked clients.
    pub brings: Option<CountFn>,
    /// It changes a consumer group in a way that may unblock consumers.
    pub ends_waits: bool,
    /// The client asks it to wait, so its duration does not count as latency.
    pub waits_on_purpose: bool,
    /// Its reply differs between replicas.
    pub is_local: bool,
    /// It serializes a whole value, so a script pays for loading that value from its budget.
    pub serializes: bool,
    /// How its reply shows that a part of it has failed.
    pub item_failure: ItemFailure,
}

impl Traits {
    /// The default, for most commands.
    pub const PLAIN: Self = Self {
        probe: None,
        selection: None,
        ignores_values: false,
        overwrites: None,
        takes: None,
        follows_elements: false,
        follows_links: None,
        redefines_index: None,
        takes_default_rules: false,
        adds_labels: None,
        query: None,
        counts_keys: false,
        finds_scripts: false,
        spread: Spread::OneSlot,
        names_fieldset: false,
        selects: false,
        never_waits: false,
        while_subscribed: false,
        answers_with_pushes: false,
        subscribes: false,
        tracks: false,
        publishes: false,
        time: Time::AsFlagged,
        work: None,
        cost: Cost::Fixed(0),
        steps: None,
        delivers: false,
        options_since: None,
        payload: None,
        whole_value: None,
        unix_time: None,
        waits: None,
        cursor: None,
        brings: None,
        ends_waits: false,
        waits_on_purpose: false,
        is_local: false,
        serializes: false,
        item_failure: ItemFailure::Error,
    };
}

/// Setters for the columns of a row.
impl<H: Copy> Command<H> {
    /// See [`Traits::probe`].
    pub const fn probe(mut self, probe: Probe) -> Self {
        self.traits.probe = Some(probe);
        self
    }

    /// See [`Traits::is_local`].
    pub const fn local(mut self) -> Self {
        self.traits.is_local = true;
        self
    }

    /// See [`Traits::serializes`].
    pub const fn serializes(mut self) -> Self {
        self.traits.serializes = true;
        self
    }

    /// See [`Traits::item_failure`].
    pub const fn item_failure(mut self, failure: ItemFailure) -> Self {
        self.traits.item_failure = failure;
        self
    }

    /// See [`Traits::selection`].
    pub const fn selecting(mut self, selection: NeedsFn) -> Self {
        self.traits.selection = Some(selection);
        self
    }

    /// See [`Traits::ignores_values`].
    pub const fn ignores_values(mut self) -> Self {
        self.traits.ignores_values = true;
        self
    }

    /// See [`Traits::overwrites`].
    pub const fn overwrites(mut self, key: usize) -> Self {
        self.traits.overwrites = Some(key);
        self
    }

    /// See [`Traits::takes`].
    pub const fn takes(mut self, taken: Taken) -> Self {
        self.traits.takes = Some(taken);
        self
    }

    /// See [`Traits::follows_elements`].
    pub const fn follows_elements(mut self) -> Self {
        self.traits.follows_elements = true;
        self
    }

    /// See [`Traits::follows_links`].
    pub const fn follows_links(self) -> Self {
        self.follows_links_if(|_| true)
    }

    /// See [`Traits::follows_links`].
    pub const fn follows_links_if(mut self, test: ArgsTest) -> Self {
        self.traits.follows_links = Some(test);
        self
    }

    /// See [`Traits::takes_default_rules`].
    pub const fn takes_default_rules(mut self) -> Self {
        self.traits.takes_default_rules = true;
        self.follows_links()
    }

    /// See [`Traits::redefines_index`].
    pub const fn redefines_index(mut self, test: RedefinesIndex) -> Self {
        self.traits.redefines_index = Some(test);
        self
    }

    /// See [`Traits::adds_labels`].
    pub const fn adds_labels(mut self, test: LabelsTest) -> Self {
        self.traits.adds_labels = Some(test);
        self
    }

    /// See [`Traits::query`].
    pub const fn query(mut self, query: &'static KeyQuery) -> Self {
        self.traits.query = Some(query);
        self.spread(Spread::Everywhere(Cover::Query))
    }

    /// See [`Traits::spread`].
    pub const fn spread(mut self, spread: Spread) -> Self {
        self.traits.spread = spread;
        self
    }

    /// See [`Traits::counts_keys`].
    pub const fn counts_keys(mut self) -> Self {
        self.traits.counts_keys = true;
        self
    }

    /// See [`Traits::finds_scripts`].
    pub const fn finds_scripts(mut self) -> Self {
        self.traits.finds_scripts = true;
        self
    }

    /// See [`Traits::names_fieldset`].
    pub const fn names_fieldset(mut self) -> Self {
        self.traits.names_fieldset = true;
        self
    }

    /// See [`Traits::selects`].
    pub const fn selects(mut self) -> Self {
        self.traits.selects = true;
        self
    }

    /// See [`Traits::never_waits`].
    pub const fn never_waits(mut self) -> Self {
        self.traits.never_waits = true;
        self
    }

    /// See [`Traits::while_subscribed`].
    pub const fn while_subscribed(mut self) -> Self {
        self.traits.while_subscribed = true;
        self
    }

    /// See [`Traits::answers_with_pushes`].
    pub const fn answers_with_pushes(mut self) -> Self {
        self.traits.answers_with_pushes = true;
        self
    }

    /// See [`Traits::tracks`].
    pub const fn tracks(mut self) -> Self {
        self.traits.tracks = true;
        self
    }

    /// See [`Traits::subscribes`].
    pub const fn subscribes(mut self) -> Self {
        self.traits.subscribes = true;
        self
    }

    /// See [`Traits::publishes`].
    pub const fn publishes(mut self) -> Self {
        self.traits.publishes = true;
        self
    }

    /// See [`Traits::time`].
    pub const fn time(mut self, time: Time) -> Self {
        self.traits.time = time;
        self
    }

    /// See [`Traits::work`].
    pub const fn work(mut self, work: Work) -> Self {
        self.traits.work = Some(work);
        self
    }

    /// See [`Traits::cost`].
    pub const fn cost(mut self, cost: Cost) -> Self {
        self.traits.cost = cost;
        self
    }

    /// See [`Traits::steps`].
    pub const fn in_steps(mut self, steps: StepsFn) -> Self {
        self.traits.steps = Some(steps);
        self
    }

    /// See [`Traits::delivers`].
    pub const fn delivers(mut self) -> Self {
        self.traits.delivers = true;
        self
    }

    /// See [`Traits::brings`].
    pub const fn brings(mut self, count: CountFn) -> Self {
        self.traits.brings = Some(count);
        self
    }

    /// See [`Traits::ends_waits`].
    pub const fn ends_waits(mut self) -> Self {
        self.traits.ends_waits = true;
        self
    }

    /// See [`Traits::waits_on_purpose`].
    pub const fn waits_on_purpose(mut self) -> Self {
        self.traits.waits_on_purpose = true;
        self
    }

    /// See [`Traits::whole_value`].
    pub const fn whole_value(mut self, position: usize) -> Self {
        self.traits.whole_value = Some(position);
        self
    }

    /// See [`Traits::unix_time`].
    pub const fn unix_time(mut self, place: &'static UnixTime) -> Self {
        self.traits.unix_time = Some(place);
        self
    }

    /// See [`Traits::options_since`].
    pub const fn options_since(mut self, level: Level) -> Self {
        self.traits.options_since = Some(level);
        self
    }

    /// See [`Traits::payload`].
    pub const fn payload(mut self, position: usize) -> Self {
        self.traits.payload = Some(position);
        self
    }
}

/// Properties of a request. `args` begins with the command's name.
impl DataCommand {
    /// The parts of collections that it needs, key by key. `None`: the whole values at its keys.
    pub fn needs<'a>(&self, args: &[&'a [u8]], limits: &Limits) -> Option<KeyNeeds<'a>> {
        self.traits
            .selection
            .and_then(|selection| selection(args, limits))
    }

    /// Whether it works only on strings, so that any collection at its keys is a wrong type.
    #[inline]
    pub fn is_for_strings(&self) -> bool {
        matches!(self.spec.group, Group::String | Group::HyperLogLog)
    }

    /// The type of the values that it reads, unless it takes any.
    #[inline]
    pub fn value_type(&self) -> Option<Kind> {
        Some(match self.spec.group {
            Group::String | Group::Bitmap | Group::HyperLogLog => Kind::String,
            Group::Hash => Kind::Hash,
            Group::List => Kind::List,
            Group::Stream => Kind::Stream,
            Group::Set => Kind::Set,
            Group::SortedSet | Group::Geo => Kind::ZSet,
            Group::Json => Kind::Json,
            Group::Bloom => Kind::Bloom,
            Group::Suggestions => Kind::Suggestions,
            Group::Paged(kind) => kind,
            _ => return None,
        })
    }

    /// The memory limit for the collections that it must load whole.
    pub fn load_max_bytes(&self, limits: &Limits) -> usize {
        match self.spec.group {
            Group::Stream => limits.stream_load_max_bytes,
            _ => limits.load_max_bytes,
        }
    }

    /// Whether it may need a whole collection. That holds if its family works on collections or on keys of any type, or if it combines
    /// bitmaps.
    pub fn may_need_all(&self) -> bool {
        // No wildcard: a new group needs a decision, or its large values would load under the lock.
        let by_group = match self.spec.group {
            Group::List | Group::Hash | Group::Set | Group::SortedSet => true,
            Group::Stream | Group::Geo | Group::Generic | Group::Json => true,
            Group::Bitmap | Group::Bloom | Group::Suggestions => self.traits.selection.is_none(),
            Group::Paged(_) => false,
            // MEMORY USAGE.
            Group::Server => self.traits.is_local,
            Group::String | Group::HyperLogLog | Group::Scripting | Group::Search => false,
            Group::Connection | Group::Cluster | Group::Transactions | Group::PubSub => false,
        };
        by_group && !self.traits.ignores_values
    }

    /// Whether `need` is always small enough to read from disk under the lock. A need on a hash or set is not: if many elements have expired,
    /// all are read.
    pub fn is_small(&self, need: &KeyNeed<'_>) -> bool {
        let may_expire = matches!(self.spec.group, Group::Hash | Group::Set | Group::Generic);
        need.selection.is_small() && !may_expire
    }

    /// The position among the arguments of the key that it overwrites, whatever that holds.
    pub fn overwritten(&self, args: &[&[u8]]) -> Option<usize> {
        let nth = self.traits.overwrites?;
        self.spec.keys.positions(args).nth(nth)
    }

    /// Whether it uses only one key.
    pub fn has_one_key(&self, args: &[&[u8]]) -> bool {
        let mut keys = self.spec.keys.positions(args);
        let is_one = keys.next().is_some() && keys.next().is_none();
        is_one && !self.traits.follows_elements && !self.uses_links(args)
    }

    /// See [`Traits::follows_links`].
    #[inline]
    pub fn uses_links(&self, args: &[&[u8]]) -> bool {
        self.traits.follows_links.is_some_and(|test| test(args))
    }

    /// Whether a write may unblock clients that are blocked on its keys. A write that only pops elements does not.
    pub fn may_end_waits(&self) -> bool {
        self.traits.ends_waits
            || self.spec.flags.has(Flags::DENYOOM)
            || matches!(self.spec.group, Group::Generic | Group::Scripting)
    }

    /// The level that must be in force.
    #[inline]
    pub fn needs_level(&self, args: &[&[u8]]) -> Level {
        if let Some(payload) = self.traits.payload.and_then(|at| args.get(at)) {
            return self.spec.level.max(keyspace::rdb::level_of(payload));
        }
        self.level_of_arity(args.len()).max(self.spec.level)
    }

    /// The level from which it takes this number of arguments, the name included.
    #[inline]
    pub fn level_of_arity(&self, argc: usize) -> Level {
        let has_options = argc > self.spec.arity.unsigned_abs() as usize;
        (self.traits.options_since.filter(|_| has_options)).unwrap_or_default()
    }

    /// Whether this request may take long: see [`Time`].
    pub fn takes_long(&self, args: &[&[u8]]) -> bool {
        match self.traits.time {
            Time::AsFlagged => !self.spec.flags.has(Flags::FAST),
            Time::Quick => false,
            Time::Long | Time::SeldomLong => true,
            Time::LongIf(takes_long) => takes_long(args),
        }
    }

    /// Whether a write goes through at most two values, and so can only take long if one of them is large or on disk.
    pub fn is_bounded_by_its_values(&self, args: &[&[u8]]) -> bool {
        // The others may allocate or compute as much as a number among their arguments says.
        let is_plain = matches!(
            self.spec.group,
            Group::Generic
                | Group::Hash
                | Group::List
                | Group::Set
                | Group::SortedSet
                | Group::Stream
        );
        is_plain
            && self.spec.flags.has(Flags::WRITE)
            && self.traits.payload.is_none()
            && (1..=2).contains(&self.spec.keys.positions(args).take(3).count())
    }
}

#[cfg(test)]
mod tests {
    use crate::table::{Lookup, data_commands};

    #[test]
    fn commands_that_scale_with_collection_size_are_marked_long() {
        let is = |command: &str| {
            let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
            match data_commands().find(&args) {
                Lookup::Found { command, .. } => command.takes_long(&args),
                _ => panic!("{command} is no data command"),
            }
        };
        let quick = [
            "set k v",
            "mset a 1 b 2",
            "del a b",
            "incr k",
            "lpush k a",
            "lpop k",
            "lpop k 100",
            "zmpop 2 a b min count 10",
            "blmpop 0 1 k left",
            "bzmpop 0 2 a b min count 10",
            "spop k",
            "hset k f v",
            "zadd k 1 m",
            "xadd k * f v",
            "xadd k nomkstream * f v",
            "xautoclaim k g c 0 0",
            "xreadgroup group g c count 100 streams k >",
            "get k",
            "expire k 10",
        ];
        for command in quick {
            assert!(!is(command), "{command}");
        }
        let long = [
            "sunionstore a b c",
            "sort k store a",
            "lpop k 1000000",
            "spop k 1000000",
            "lmpop 1 k left count 101",
            "blmpop 0 1 k left count 101",
            "bzmpop 0 1 k min count 101",
            "zpopmin k 1000000",
            "xadd k maxlen 0 * f v",
            "xautoclaim k g c 0 0 count 1000000",
            "xreadgroup group g c streams k >",
            "xadd k nomkstream MINID 5 * f v",
            "rename a b",
            "renamenx a b",
            "copy a b",
            "move a 1",
            "lrem k 0 a",
            "ltrim k 0 1",
            "zremrangebyrank k 0 -1",
            "bitop and a b c",
            "setbit k 4294967295 1",
            "hgetall k",
            "keys *",
            "lrange k 0 -1",
        ];
        for command in long {
            assert!(is(command), "{command}");
        }
    }

    #[test]
    fn only_writes_of_few_plain_values_are_bounded_by_them() {
        for (command, expected) in [
            ("move k 1", true),
            ("rename a b", true),
            ("ltrim k 0 1", true),
            ("xadd k maxlen 0 * f v", true),
            ("sunionstore a b c", false),
            ("restore k 0 payload", false),
            ("setbit k 4294967295 1", false),
            ("srandmember k -1000000000", false),
            ("flushall", false),
        ] {
            let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
            let Lookup::Found { command: row, .. } = data_commands().find(&args) else {
                panic!("{command} is no data command");
            };
            assert_eq!(row.is_bounded_by_its_values(&args), expected, "{command}");
        }
    }
}
