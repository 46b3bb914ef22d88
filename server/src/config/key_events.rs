//! `notify-keyspace-events`: which events of keys are published, and where.

use storage::dataset::MISSED;

use super::settings::Settings;

/// The classes in the order in which Redis prints them.
const CLASSES: &[u8] = b"g$lshzxetdnm";

/// `A` stands for those before the last two.
const ALL: u16 = (1 << (CLASSES.len() - 2)) - 1;

/// It is printed behind all others.
const MISSES: u8 = b'm';

/// See the module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyEvents {
    /// One bit for each of [`CLASSES`].
    classes: u16,
    /// To `__keyspace@<db>__:<key>` (`K`).
    pub by_key: bool,
    /// To `__keyevent@<db>__:<event>` (`E`).
    pub by_event: bool,
}

impl KeyEvents {
    /// Whether anything is published.
    pub fn is_any(self) -> bool {
        self.classes != 0 && (self.by_key || self.by_event)
    }

    /// Whether events of this name are.
    pub fn has(self, event: &str) -> bool {
        self.is_any() && self.classes & bit(class(event)) != 0
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut events = Self::default();
        for letter in text.bytes() {
            match letter {
                b'A' => events.classes |= ALL,
                b'K' => events.by_key = true,
                b'E' => events.by_event = true,
                class if CLASSES.contains(&class) => events.classes |= bit(class),
                _ => {
                    return Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.".to_owned());
                }
            }
        }
        Ok(events)
    }
}

impl std::fmt::Display for KeyEvents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut text = String::new();
        let has = |class: u8| self.classes & bit(class) != 0;
        let has_all = self.classes & ALL == ALL;
        if has_all {
            text.push('A');
        }
        let set = CLASSES
            .iter()
            .copied()
            .filter(|&class| class != MISSES && has(class) && !(has_all && bit(class) & ALL != 0));
        text.extend(set.map(char::from));
        text.extend(self.by_key.then_some('K'));
        text.extend(self.by_event.then_some('E'));
        text.extend(has(MISSES).then_some(char::from(MISSES)));
        f.write_str(&text)
    }
}

fn bit(class: u8) -> u16 {
    let at = CLASSES.iter().position(|known| *known == class);
    at.map_or(0, |at| 1 << at)
}

/// The class of an event.
fn class(event: &str) -> u8 {
    match event {
        "expired" => b'x',
        "new" => b'n',
        MISSED => MISSES,
        "evicted" => b'e',
        "set" | "setrange" | "setbit" | "append" | "incrby" | "incrbyfloat" | "pfadd" => b'$',
        "del" | "expire" | "persist" | "restore" | "rename_from" | "rename_to" | "move_from"
        | "move_to" | "copy_to" => b'g',
        "sortstore" => b'l',
        _ if event.contains('.') => b'd',
        _ => match event.as_bytes().first() {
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
        ] {
            let only = |class: &str| KeyEvents::parse(&format!("K{class}")).expect("a class");
            assert!(only(class).has(event), "{event}");
            let others: String = "g$lshzxetd".replace(class, "");
            assert!(!only(&others).has(event), "{event}");
        }
    }
}
