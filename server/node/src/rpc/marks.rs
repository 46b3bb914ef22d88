//! The adapter for 0.13.0, which knows no `NodeQuery`. It sends such a call as a `Request` with a mark and Redis commands, and most answers
//! after the byte [`ANSWER`]. Nodes send that form until level [`TYPED_CALLS`] is in force.
//!
//! Once the floor is at that level, this file goes, and the numbers of the marks become reserved.

use std::sync::atomic::Ordering;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use state_machine::framing;
use storage::ids::FIRST_REGION;
#[cfg(doc)]
use storage::level::TYPED_CALLS;
use storage::proto::command::{RaftCmdResponse, Request, UsersAction};
use storage::proto::remote::node_query::Topic;
use storage::proto::remote::question::About;
use storage::proto::remote::{
    ClientsQuery, Names, NamesQuery, NodeQuery, Numbers, Question, ReportQuery, ReportTopic,
    ScriptQuery, SettingsQuery, UsersAnswer,
};
use storage::proto::store::Pause;
use transport::ForwardReply;

use crate::store::Store;

const ANSWER: u8 = 1;

const TOPICS: [(ReportTopic, &[u8]); 4] = [
    (ReportTopic::Health, b"report"),
    (ReportTopic::State, b"state"),
    (ReportTopic::Survey, b"survey"),
    (ReportTopic::Weights, b"weights"),
];

/// How 0.13.0 encodes the answer to a call.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mark {
    Users,
    Message,
    Numbers,
    Names,
    Text,
    Flag,
    Reply,
    Nothing,
}

/// A call in the form that all members understand.
pub(super) fn for_cluster(store: &Store, request: Request) -> (Request, Option<Mark>) {
    match store.sends_typed_calls.load(Ordering::Relaxed) {
        true => (request, None),
        false => marked(&request).map_or((request, None), |(it, mark)| (it, Some(mark))),
    }
}

/// Turns a marked request into a typed call, whose reply converts the answer back. Other requests stay as they are.
#[inline]
pub fn accept(request: Request, reply: ForwardReply) -> (Request, ForwardReply) {
    let Some((mark, topic)) = topic_of(&request).and_then(|it| Some((Mark::of(&it)?, it))) else {
        return (request, reply);
    };
    let about = Some(About::NodeQuery(NodeQuery { topic: Some(topic) }));
    let typed = Request {
        is_call: true,
        region: request.region.max(FIRST_REGION.get()),
        commands: Question { about }.encode_to_vec().into(),
        ..Request::default()
    };
    let reply = move |answer: transport::ForwardResult| {
        reply(answer.map(|it| mark.old_answer(it.replies).unwrap_or_default()));
    };
    (typed, Box::new(reply))
}

/// The `NodeQuery` in a request of either form.
pub(crate) fn any_topic_of(request: &Request) -> Option<Topic> {
    if !request.is_call {
        return topic_of(request);
    }
    match Question::decode(request.commands.clone()).ok()?.about? {
        About::NodeQuery(query) => query.topic,
        _ => None,
    }
}

fn marked(typed: &Request) -> Option<(Request, Mark)> {
    let topic = any_topic_of(typed)?;
    let (mark, mut old) = (Mark::of(&topic)?, Request::default());
    old.region = typed.region;
    match topic {
        Topic::Users(message) => old.users = Some(Box::new(message)),
        Topic::Settings(query) => {
            let words = [&b"settings"[..], &query.version.to_be_bytes(), b"changed"];
            let words = &words[..2 + usize::from(query.has_changed)];
            (old.about_settings, old.commands) = (true, framed(words));
        }
        Topic::Report(query) => {
            let (_, word) = TOPICS.iter().find(|it| it.0 == query.topic())?;
            (old.asks_for_report, old.commands) = (true, framed(&[word]));
        }
        Topic::PubSub(batch) => (old.about_pubsub, old.commands) = (true, batch),
        Topic::ChannelNames(NamesQuery { space, pattern }) => {
            let head = [&b"names"[..], &[space as u8]];
            let words = Vec::from_iter(head.into_iter().chain(pattern.as_deref()));
            (old.about_pubsub, old.commands) = (true, framed(&words));
        }
        Topic::Clients(query) | Topic::ClientList(query) => {
            let pause = query.pause.unwrap_or_default().encode_to_vec();
            let commands = [framed(&query.args), framed(&[pause])].concat();
            (old.about_clients, old.commands) = (true, commands.into());
        }
        Topic::Uses(batch) => (old.about_uses, old.commands) = (true, batch),
        Topic::RunningScript(query) => {
            old.protocol = query.protocol;
            (old.about_scripts, old.commands) = (true, framed(&query.args));
        }
        Topic::GiveUp(origin) => (old.gives_up, old.origin) = (true, Some(Box::new(origin))),
        Topic::Standby(_) => return None,
    }
    Some((old, mark))
}

#[inline]
fn topic_of(old: &Request) -> Option<Topic> {
    let command = |nth| {
        let args = framing::iter(&old.commands).flatten().nth(nth);
        Vec::from_iter(args.iter().flatten().map(|it| old.commands.slice_ref(it)))
    };
    Some(if let Some(message) = &old.users {
        (message.action() != UsersAction::Replace).then(|| Topic::Users(*message.clone()))?
    } else if old.about_settings {
        let mut args = command(0);
        Topic::Settings(SettingsQuery {
            version: args.get_mut(1)?.try_get_u64().ok()?,
            has_changed: args.len() > 2,
        })
    } else if old.asks_for_report {
        let word = command(0).pop()?;
        let topic = TOPICS.iter().find(|it| it.1 == word)?.0.into();
        Topic::Report(ReportQuery { topic })
    } else if old.about_pubsub {
        match &command(0)[..] {
            [name, space, pattern @ ..] if name == "names" => Topic::ChannelNames(NamesQuery {
                space: (*space.first()?).into(),
                pattern: pattern.first().cloned(),
            }),
            _ => Topic::PubSub(old.commands.clone()),
        }
    } else if old.about_clients {
        let (args, pause) = (command(0), Pause::decode(command(1).pop()?).ok());
        match args.get(1)?.eq_ignore_ascii_case(b"list") {
            true => Topic::ClientList(ClientsQuery { args, pause }),
            false => Topic::Clients(ClientsQuery { args, pause }),
        }
    } else if old.about_uses {
        Topic::Uses(old.commands.clone())
    } else if old.about_scripts {
        let (args, protocol) = (command(0), old.protocol);
        Topic::RunningScript(ScriptQuery { args, protocol })
    } else if old.gives_up {
        Topic::GiveUp(**old.origin.as_ref()?)
    } else {
        return None;
    })
}

impl Mark {
    fn of(topic: &Topic) -> Option<Self> {
        Some(match topic {
            Topic::Users(_) => Self::Users,
            Topic::Settings(_) | Topic::Report(_) => Self::Message,
            Topic::PubSub(_) | Topic::Clients(_) => Self::Numbers,
            Topic::ChannelNames(_) => Self::Names,
            Topic::ClientList(_) => Self::Text,
            Topic::Uses(_) => Self::Flag,
            Topic::RunningScript(_) => Self::Reply,
            Topic::GiveUp(_) => Self::Nothing,
            Topic::Standby(_) => return None,
        })
    }

    fn old_answer(self, typed: Bytes) -> Option<RaftCmdResponse> {
        let (mut old, mut bytes) = (RaftCmdResponse::default(), BytesMut::from(&[ANSWER][..]));
        match self {
            Self::Users => {
                let answer = UsersAnswer::decode(typed).ok()?;
                old.pause = answer.pause.map(Box::new);
                bytes.put(answer.users);
            }
            Self::Message => bytes.put(typed),
            Self::Numbers => {
                let numbers = Numbers::decode(typed).ok()?.numbers;
                numbers.into_iter().for_each(|it| bytes.put_u64_le(it));
            }
            Self::Names if typed.is_empty() => {}
            Self::Names => bytes.put(framed(&Names::decode(typed).ok()?.names)),
            Self::Text => bytes.put(Bytes::decode(typed).ok()?),
            Self::Flag => bytes.put_u8(bool::decode(typed).ok()?.into()),
            Self::Reply => bytes = Bytes::decode(typed).ok()?.into(),
            Self::Nothing => bytes.clear(),
        }
        old.replies = bytes.freeze();
        Some(old)
    }

    pub(super) fn typed_answer(self, old: RaftCmdResponse) -> Option<Bytes> {
        let mut bytes = old.replies;
        if !matches!(self, Self::Reply | Self::Nothing) && bytes.try_get_u8() != Ok(ANSWER) {
            return None;
        }
        let typed = match self {
            Self::Users => {
                let (pause, users) = (old.pause.map(|it| *it), bytes);
                UsersAnswer { pause, users }.encode_to_vec()
            }
            Self::Message | Self::Nothing => return Some(bytes),
            Self::Numbers => {
                let numbers = std::iter::from_fn(|| bytes.try_get_u64_le().ok()).collect();
                Numbers { numbers }.encode_to_vec()
            }
            Self::Names => {
                let names = framing::iter(&bytes).flatten().flatten();
                let names = names.map(|it| bytes.slice_ref(it)).collect();
                Names { names }.encode_to_vec()
            }
            Self::Text | Self::Reply => bytes.encode_to_vec(),
            Self::Flag => (bytes[..] == [1]).encode_to_vec(),
        };
        Some(typed.into())
    }
}

fn framed(args: &[impl AsRef<[u8]>]) -> Bytes {
    let mut out = BytesMut::new();
    framing::push(&mut out, &Vec::from_iter(args.iter().map(AsRef::as_ref)));
    out.freeze()
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use storage::ids::{RegionId, StoreId};
    use storage::proto::command::{Origin, StoreSettings, UsersMessage};
    use storage::proto::stats::Report;

    use super::*;
    use crate::rpc::{Rpc, decode, remote};

    /// Checks both directions of a call and of its answer against the bytes of 0.13.0. The request ends with its mark.
    #[track_caller]
    fn check<R: Message + Default + Debug + PartialEq>(
        rpc: Rpc<R>,
        request_end: &[u8],
        answer: R,
        answer_bytes: &[u8],
    ) {
        let typed = rpc.request(StoreId(3));
        let (old, mark) = marked(&typed).expect("it has a mark");
        let bytes = old.encode_to_vec();
        assert!(bytes.ends_with(request_end), "{}", bytes.escape_ascii());
        assert_eq!(topic_of(&old), any_topic_of(&typed));
        let response = mark
            .old_answer(answer.encode_to_vec().into())
            .expect("it is valid");
        assert_eq!(response.replies, answer_bytes);
        assert_eq!(decode(response, Some(mark)), Ok(answer));
    }

    #[test]
    fn calls_and_answers_keep_the_bytes_of_the_previous_release() {
        let root = FIRST_REGION;
        let (seven, numbers) = (b"\x01\x07\0\0\0\0\0\0\0", || Numbers { numbers: vec![7] });
        let clients = |word: &'static str| ClientsQuery {
            args: vec!["client".into(), word.into()],
            pause: Some(Pause::default()),
        };
        let mut fetch = UsersMessage::default();
        fetch.set_action(UsersAction::Fetch);
        let (pause, users) = (Some(Pause::default()), Bytes::from("t"));
        check(
            remote::sync_users(root, fetch),
            b"",
            UsersAnswer { pause, users },
            b"\x01t",
        );
        let (version, has_changed) = (9, true);
        let settings = remote::get_settings(
            root,
            SettingsQuery {
                version,
                has_changed,
            },
        );
        check(settings, b"\xc8\x02\x01", StoreSettings::default(), b"\x01");
        let report = remote::get_report(root, ReportQuery { topic: 3 });
        check(report, b"\xf0\x01\x01", Report::default(), b"\x01");
        check(
            remote::run_pubsub(root, framed(&["missed"])),
            b"\xc0\x01\x01",
            numbers(),
            seven,
        );
        let (space, pattern) = (1, Some("c*".into()));
        let names = || {
            remote::get_channel_names(
                root,
                NamesQuery {
                    space,
                    pattern: pattern.clone(),
                },
            )
        };
        let one = Names {
            names: vec!["c".into()],
        };
        check(names(), b"\xc0\x01\x01", one, b"\x01\x01\0\0\0\x01\0\0\0c");
        check(names(), b"\xc0\x01\x01", Names::default(), b"\x01");
        check(
            remote::run_on_clients(root, clients("kill")),
            b"\xd8\x01\x01",
            numbers(),
            seven,
        );
        check(
            remote::list_clients(root, clients("LIST")),
            b"\xd8\x01\x01",
            "id".into(),
            b"\x01id",
        );
        check(
            remote::report_uses(root, framed(&["uses"])),
            b"\x90\x02\x01",
            true,
            b"\x01\x01",
        );
        let (args, protocol) = (vec!["script".into(), "kill".into()], 3);
        let script = remote::ask_about_script(root, ScriptQuery { args, protocol });
        check(script, b"\x98\x01\x01", "+OK".into(), b"+OK");
        check(
            remote::give_up(root, Origin::default()),
            b"\xa8\x01\x01",
            (),
            b"",
        );
    }

    #[test]
    fn a_call_about_a_region_has_no_mark_and_keeps_its_bytes() {
        let request = remote::data_fits(RegionId(2), 7).request(StoreId(3));
        assert!(marked(&request).is_none());
        assert_eq!(
            request.encode_to_vec(),
            b"\x1a\x02\x68\x07\x58\x02\x7a\x02\x08\x03\xc0\x04\x01"
        );
    }
}
