//! `notify-keyspace-events`: which events of keys are published, and where.

use keyspace::dataset::MISSED;

use super::settings::Settings;

/// The event of a key whose whole value was replaced.
pub const OVERWRITTEN: &str = "overwritten";

/// The event of a key whose new value has another type.
pub const TYPE_CHANGED: &str = "type_changed";

/// The letters of classes and channels, in the order in which Redis prints them.
const LETTERS: &[u8] = b"g$lshzxetdanocKEmSTIV";

/// The classes that `A` stands for, besides `a`.
const ALL: KeyEvents = KeyEvents::of(b"g$lshzxetd");

/// All classes that have events.
const CLASSES: KeyEvents = KeyEvents::of(b"g$lshzxetdanocm");

const CHANNELS_OF_KEYS: KeyEvents = KeyEvents::of(b"KE");
const CHANNELS_OF_FIELDS: KeyEvents = KeyEvents::of(b"STIV");

/// A family of channels, with its letter. The last four name the fields of a hash.
#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub enum Channel {
    /// `__keyspace@<db>__:<key>`
    Keyspace = b'K',
    /// `__keyevent@<db>__:<event>`
    Keyevent = b'E',
    /// `__subkeyspace@<db>__:<key>`
    Subkeyspace = b'S',
    /// `__subkeyevent@<db>__:<event>`
    Subkeyevent = b'T',
    /// `__subkeyspaceitem@<db>__:<key>\n<field>`
    SubkeyspaceItem = b'I',
    /// `__subkeyspaceevent@<db>__:<event>|<key>`
    SubkeyspaceEvent = b'V',
}

/// One bit for each of `LETTERS`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyEvents(u32);

impl KeyEvents {
    /// The set of these letters. Unknown letters are ignored.
    const fn of(letters: &[u8]) -> Self {
        let (mut bits, mut at) = (0, 0);
        while at < letters.len() {
            bits |= bit(letters[at]);
            at += 1;
        }
        Self(bits)
    }

    fn meets(self, others: Self) -> bool {
        self.0 & others.0 != 0
    }

    fn has_letter(self, letter: u8) -> bool {
        self.0 & bit(letter) != 0
    }

    /// Whether anything is published.
    pub fn is_any(self) -> bool {
        (self.meets(CLASSES) && self.meets(CHANNELS_OF_KEYS)) || self.has_fields()
    }

    /// Whether the fields of hashes, or the members of sets, are published.
    pub fn has_fields(self) -> bool {
        (self.has_letter(b'h') || self.has_letter(b's')) && self.meets(CHANNELS_OF_FIELDS)
    }

    /// Whether events of this name are published.
    pub fn has(self, event: &str) -> bool {
        let class = class(event);
        self.is_any() && (self.has_letter(class) || (class == b'a' && self.0 & ALL.0 == ALL.0))
    }

    /// Whether events go to this family of channels.
    pub fn uses(self, channel: Channel) -> bool {
        self.has_letter(channel as u8)
    }

    /// Reads what `Display` writes.
    pub fn parse(text: &str) -> Result<Self, String> {
        let bits = text.bytes().try_fold(0, |bits, letter| match letter {
            b'A' => Ok(bits | ALL.0),
            _ if LETTERS.contains(&letter) => Ok(bits | bit(letter)),
            _ => Err("Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'."),
        })?;
        // `A` includes `a`.
        let included = if bits & ALL.0 == ALL.0 { bit(b'a') } else { 0 };
        Ok(Self(bits & !included))
    }
}

impl std::fmt::Display for KeyEvents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (all, rest) = match self.0 & ALL.0 == ALL.0 {
            true => ("A", Self(self.0 & !ALL.0)),
            false => ("", *self),
        };
        let letters = LETTERS.iter().filter(|letter| rest.has_letter(**letter));
        let letters: String = letters.map(|letter| char::from(*letter)).collect();
        write!(f, "{all}{letters}")
    }
}

const fn bit(letter: u8) -> u32 {
    let mut at = 0;
    while at < LETTERS.len() {
        if LETTERS[at] == letter {
            return 1 << at;
        }
        at += 1;
    }
    0
}

/// The class of an event.
fn class(event: &str) -> u8 {
    match event {
        "expired" => b'x',
        "new" => b'n',
        MISSED => b'm',
        OVERWRITTEN => b'o',
        TYPE_CHANGED => b'c',
        "evicted" => b'e',
        "set" | "setrange" | "setbit" | "append" | "incrby" | "incrbyfloat" | "pfadd" => b'$',
        "bless" | "unbless" | "del" | "expire" | "persist" | "restore" | "rename_from"
        | "rename_to" | "move_from" | "move_to" | "copy_to" | "ts.incrby" | "ts.decrby" => b'g',
        "sortstore" => b'l',
        // An event of a type that Redis has as a module, such as `json.set`.
        _ if event.contains('.') => b'd',
        _ => match event.as_bytes().first() {
            Some(b'a') => b'a',
            Some(b'v') => b'd',
            Some(b'l' | b'r') => b'l',
            Some(b's') => b's',
            Some(b'h') => b'h',
            Some(b'z' | b'g') => b'z',
            _ => b't',
        },
    }
}

pub(super) fn get(settings: &Settings) -> String {
    settings.key_events.to_string()
}

pub(super) fn set(settings: &mut Settings, value: &str) -> Result<(), String> {
    settings.key_events = KeyEvents::parse(value)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_are_printed_as_redis_does() {
        for (given, printed) in [
            ("", ""),
            ("gKE", "gKE"),
            ("KA", "AK"),
            ("$lshzxeKE", "$lshzxeKE"),
            ("Eg$lshzxetd", "AE"),
            ("mEnA", "AnEm"),
            ("nmgK", "gnKm"),
            ("VITScomndaEK", "danocKEmSTIV"),
            ("g$lshzxetdao", "Ao"),
        ] {
            let events = KeyEvents::parse(given).expect(given);
            assert_eq!(events.to_string(), printed);
        }
        assert!(KeyEvents::parse("Q").is_err());
    }

    #[test]
    fn every_event_has_a_class() {
        for (event, class) in [
            ("set", "$"),
            ("sadd", "s"),
            ("sortstore", "l"),
            ("rpush", "l"),
            ("rename_from", "g"),
            ("hset", "h"),
            ("geosearchstore", "z"),
            ("zadd", "z"),
            ("xadd", "t"),
            ("bloom.add", "d"),
            ("expired", "x"),
            ("evicted", "e"),
            ("new", "n"),
            ("keymiss", "m"),
            ("overwritten", "o"),
            ("type_changed", "c"),
            ("json.set", "d"),
            ("bf.add", "d"),
        ] {
            let only = |class: &str| KeyEvents::parse(&format!("K{class}")).expect("a class");
            assert!(only(class).has(event), "{event}");
            let others: String = "g$lshzxetd".replace(class, "");
            assert!(!only(&others).has(event), "{event}");
        }
    }
}
