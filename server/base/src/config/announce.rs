//! The address that a node announces to clients, where it differs from the address that other nodes use.

use storage::proto::store::Announced;

use super::kind::Choice;
use super::settings::Settings;

/// Redis's limit. A name of this length is refused.
const HOST_LIMIT: usize = 256;

/// `cluster-preferred-endpoint-type`: where clients of Redis Cluster are sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndpointType {
    /// To a node's address.
    #[default]
    Ip,
    /// To its `cluster-announce-hostname`.
    Hostname,
    /// To the host that they have connected to.
    Unknown,
}

impl Choice for EndpointType {
    const NAMES: &'static [(&'static str, Self)] = &[
        ("ip", Self::Ip),
        ("hostname", Self::Hostname),
        ("unknown-endpoint", Self::Unknown),
    ];
}

impl EndpointType {
    /// The endpoint of a node. Without a `hostname` Redis reports `?`, but the address is more useful.
    pub fn choose<'a>(self, host: &'a str, hostname: &'a str) -> Option<&'a str> {
        match self {
            Self::Hostname if !hostname.is_empty() => Some(hostname),
            Self::Hostname | Self::Ip => Some(host),
            Self::Unknown => None,
        }
    }
}

impl Settings {
    /// The names that clients get for this node, which other nodes reach at `host`. `None` if clients get only `host`.
    pub fn announced(&self, host: &str) -> Option<Box<Announced>> {
        let other_host = Some(&self.cluster_announce_ip).filter(|ip| *ip != host);
        let announced = Announced {
            host: other_host.cloned().unwrap_or_default(),
            hostname: self.cluster_announce_hostname.clone(),
        };
        (announced != Announced::default()).then(|| Box::new(announced))
    }
}

pub(super) fn set_ip(settings: &mut Settings, host: &str) -> Result<(), String> {
    // These characters allow IPv6 addresses and the names of containers.
    settings.cluster_announce_ip = checked(host, b"-.:%[]_")?;
    Ok(())
}

pub(super) fn set_hostname(settings: &mut Settings, name: &str) -> Result<(), String> {
    settings.cluster_announce_hostname = checked(name, b"-.")?;
    Ok(())
}

/// Allows only letters, digits and `signs`. Other characters could break a line of CLUSTER NODES.
fn checked(host: &str, signs: &[u8]) -> Result<String, String> {
    if host.len() >= HOST_LIMIT {
        return Err(format!(
            "Hostnames must be less than {HOST_LIMIT} characters"
        ));
    }
    match host
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte))
    {
        true => Ok(host.to_owned()),
        false => {
            Err("Hostnames may only contain alphanumeric characters, hyphens or dots".to_owned())
        }
    }
}
