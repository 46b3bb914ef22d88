//! The mark of each kind of question in `Request`, and the bytes of its answer. Older versions read both, so neither may change.
//!
//! [`state_machine::RequestKind`] recognises the marks, because it must keep questions out of the log. A cut's question is a proposal, which
//! [`raftstore::cut`] makes and answers.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use keyspace::dataset::StoredUsers;
use prost::Message;
use smallvec::SmallVec;
use state_machine::framing;
use storage::proto::command::{Origin, RaftCmdResponse, StoreSettings};
use storage::proto::stats::Report;
use storage::proto::store::Pause;
use transport::ForwardError;

use super::Method;

/// The first byte of a framed answer. An older version may refuse a question with a RESP reply, which never begins with this byte.
const ANSWER: u8 = 1;

/// The numbers in an answer. Each is sent as a `u64`, little endian.
pub type Numbers = SmallVec<u64, 1>;

/// Fetches or announces users. Returns the newest pause of the log, and the users if they are newer than the caller's.
pub const SYNC_USERS: Method<(Option<Pause>, Option<StoredUsers>)> = Method {
    // The field `users` is the mark.
    mark: |_, _| {},
    encode: |(pause, users)| RaftCmdResponse {
        pause: pause.map(Box::new),
        ..framed(|out| out.put(users.map(|it| it.encode()).unwrap_or_default()))
    },
    // A leader of an older version sees a read without commands. It has no users.
    decode: |mut response| {
        let pause = response.pause.take().map(|pause| *pause);
        let users = open(response).unwrap_or_default();
        Ok((pause, StoredUsers::decode(&users)))
    },
};

/// Returns the values of a node's directives.
pub const GET_SETTINGS: Method<StoreSettings> = Method {
    mark: |request, _| request.about_settings = true,
    encode: |settings| framed(|out| out.put_slice(&settings.encode_to_vec())),
    // A node that sends a damaged answer does not count as older.
    decode: |response| StoreSettings::decode(open(response)?).map_err(|_| ForwardError::Unknown),
};

/// Returns a node's load and health.
pub const GET_REPORT: Method<Report> = Method {
    mark: |request, _| request.asks_for_report = true,
    encode: |report| framed(|out| out.put_slice(&report.encode_to_vec())),
    decode: |response| Report::decode(open(response)?).map_err(malformed),
};

/// Delivers messages to a node's subscribers, or counts the subscribers.
pub const PUBSUB: Method<Numbers> = Method {
    mark: |request, _| request.about_pubsub = true,
    encode: |numbers| framed(|out| numbers.iter().for_each(|it| out.put_u64_le(*it))),
    decode: |response| {
        let mut bytes = open(response)?;
        Ok(std::iter::from_fn(|| bytes.try_get_u64_le().ok()).collect())
    },
};

/// Returns the names that have subscribers on a node. They are encoded as one command, unless there are none.
pub const PUBSUB_NAMES: Method<Vec<Vec<u8>>> = Method {
    mark: PUBSUB.mark,
    encode: |names| match Vec::from_iter(names.iter().map(Vec::as_slice))[..] {
        [] => framed(|_| {}),
        ref names => framed(|out| framing::push(out, names)),
    },
    decode: |response| {
        let bytes = open(response)?;
        let names = framing::iter(&bytes).next().into_iter().flatten().flatten();
        Ok(names.map(<[u8]>::to_vec).collect())
    },
};

/// Runs a command on a node's clients. Returns a number, if the command has one.
pub const CLIENTS: Method<Option<u64>> = Method {
    mark: |request, _| request.about_clients = true,
    encode: |number| PUBSUB.respond(number.into_iter().collect()),
    decode: |response| Ok(open(response)?.try_get_u64_le().ok()),
};

/// Returns a node's lines of CLIENT LIST.
pub const LIST_CLIENTS: Method<String> = Method {
    mark: CLIENTS.mark,
    encode: |lines| framed(|out| out.put_slice(lines.as_bytes())),
    decode: |response| Ok(String::from_utf8_lossy(&open(response)?).into_owned()),
};

/// Reports keys that were read on the caller. Returns whether the leader evicts.
pub const REPORT_USES: Method<bool> = Method {
    mark: |request, _| request.about_uses = true,
    encode: |evicts| framed(|out| out.put_u8(evicts.into())),
    decode: |response| Ok(open(response)?[..] == [1]),
};

/// Runs SCRIPT KILL, FUNCTION KILL or FUNCTION STATS. Returns the reply for the client.
pub const RUNNING_SCRIPT: Method<Bytes> = Method {
    mark: |request, _| request.about_scripts = true,
    encode: unframed,
    decode: |response| Ok(response.replies),
};

/// Cancels the wait of the blocked client in the request's `origin`. Returns once it has left the queue of the request's `region`.
pub const GIVE_UP: Method<()> = Method {
    mark: |request, _| request.gives_up = true,
    encode: |()| RaftCmdResponse::default(),
    decode: |_| Ok(()),
};

/// Any question of [`super::remote`].
pub(super) fn protobuf<R: Message + Default>() -> Method<R> {
    Method {
        mark: |request, from| {
            request.about_region = true;
            request.origin.insert(Box::<Origin>::default()).store_id = from.get();
        },
        encode: |answer| unframed(answer.encode_to_vec().into()),
        decode: |response| R::decode(response.replies).map_err(malformed),
    }
}

fn unframed(replies: Bytes) -> RaftCmdResponse {
    RaftCmdResponse {
        replies,
        ..RaftCmdResponse::default()
    }
}

fn framed(write: impl FnOnce(&mut BytesMut)) -> RaftCmdResponse {
    let mut answer = BytesMut::from(&[ANSWER][..]);
    write(&mut answer);
    unframed(answer.freeze())
}

fn open(mut response: RaftCmdResponse) -> Result<Bytes, ForwardError> {
    match response.replies.try_get_u8() {
        Ok(ANSWER) => Ok(response.replies),
        _ => Err(malformed("the node runs an older version")),
    }
}

fn malformed(error: impl std::fmt::Display) -> ForwardError {
    let reason = format!("its reply is malformed: {error}");
    ForwardError::Refused { reason }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use storage::ids::{RegionId, StoreId};
    use storage::proto::command::Request;

    use super::*;
    use crate::rpc::{NoAnswer, remote};

    /// Checks the bytes of a request that has only the mark, and the bytes of an answer in both directions.
    #[track_caller]
    fn check<R: Clone + Debug + PartialEq>(
        method: Method<R>,
        mark: &[u8],
        answer: R,
        bytes: &[u8],
    ) {
        let response = method.respond(answer.clone());
        assert_eq!(response.replies, bytes);
        assert_eq!((method.decode)(response), Ok(answer));
        let request = method.with(Request::default()).request(StoreId(3));
        assert_eq!(request.encode_to_vec(), mark);
    }

    #[test]
    fn marks_and_answers_keep_their_bytes() {
        let (pause, table) = (Some(Pause::default()), Bytes::from("t"));
        let users = Some(StoredUsers { version: 7, table });
        check(SYNC_USERS, b"", (pause, users), b"\x01\0\0\0\0\0\0\0\x07t");
        check(SYNC_USERS, b"", (pause, None), b"\x01");
        check(GET_SETTINGS, b"\xc8\x02\x01", Default::default(), b"\x01");
        check(GET_REPORT, b"\xf0\x01\x01", Report::default(), b"\x01");
        let (seven, name) = (b"\x01\x07\0\0\0\0\0\0\0", b"\x01\x01\0\0\0\x01\0\0\0c");
        check(PUBSUB, b"\xc0\x01\x01", Numbers::from([7]), seven);
        check(PUBSUB_NAMES, b"\xc0\x01\x01", vec![b"c".to_vec()], name);
        check(PUBSUB_NAMES, b"\xc0\x01\x01", Vec::new(), b"\x01");
        check(CLIENTS, b"\xd8\x01\x01", Some(7), seven);
        check(CLIENTS, b"\xd8\x01\x01", None, b"\x01");
        check(LIST_CLIENTS, b"\xd8\x01\x01", "id".to_owned(), b"\x01id");
        check(REPORT_USES, b"\x90\x02\x01", true, b"\x01\x01");
        check(RUNNING_SCRIPT, b"\x98\x01\x01", "+OK".into(), b"+OK");
        check(GIVE_UP, b"\xa8\x01\x01", (), b"");
    }

    #[test]
    fn a_protobuf_question_names_its_caller_and_its_answer_is_not_framed() {
        let rpc = remote::data_fits(RegionId(2), 7);
        let expected = Request {
            about_region: true,
            region: 2,
            commands: Bytes::from_static(b"\x68\x07"),
            origin: Some(Box::new(Origin {
                store_id: 3,
                ..Origin::default()
            })),
            ..Request::default()
        };
        assert_eq!(rpc.request(StoreId(3)), expected);
        assert_eq!(rpc.method.respond(true).replies, &b"\x08\x01"[..]);
    }

    #[test]
    fn an_ordinary_client_reply_indicates_an_older_version() {
        for reply in ["-BUSY a script runs\r\n", ""] {
            let opened = open(unframed(reply.into()));
            assert_eq!(opened.map_err(NoAnswer::from), Err(NoAnswer::Older));
            let fetched = (SYNC_USERS.decode)(unframed(reply.into()));
            assert_eq!(fetched, Ok((None, None)));
        }
        assert_eq!(NoAnswer::from(ForwardError::NotSent), NoAnswer::Silent);
    }
}
