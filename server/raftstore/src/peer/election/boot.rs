//! Identifies the current boot of the machine.

use storage::peer_storage::marks::Boot;

/// The current boot, or [`Boot::UNKNOWN`] if the system does not report it.
pub fn present() -> Boot {
    let id = os::system::boot_id();
    id.and_then(|id| parse(&id)).unwrap_or(Boot::UNKNOWN)
}

fn parse(id: &str) -> Option<Boot> {
    let digits: String = id.trim().split('-').collect();
    let number = u128::from_str_radix(&digits, 16).ok()?;
    Some(Boot::new((number >> 64) as u64 ^ number as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_boot_id_is_parsed_from_a_uuid_line() {
        let one = parse("6fd5a44b-35f4-4ad4-a9b9-6b9be13e1fe9\n");
        assert!(one.is_some());
        assert_eq!(one, parse("6fd5a44b-35f4-4ad4-a9b9-6b9be13e1fe9"));
        assert_ne!(one, parse("6fd5a44b-35f4-4ad4-a9b9-6b9be13e1fe8"));
        assert_eq!(parse("unknown"), None);
        assert_eq!(parse(""), None);
    }
}
