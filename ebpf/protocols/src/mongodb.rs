//! MongoDB's wire protocol. A request is a command. Only its name, collection, database and error code are kept.

mod bson;

use std::{collections::VecDeque, mem};

use bson::{Document, Element};
use smol_str::{SmolStr, ToSmolStr};

use crate::{
    Protocol, Request,
    parser::{Context, Ending, Parser, REQUEST_BYTES, Requests, Side, Step, name, prefix},
    reader::Reader,
    request::{Evidence, Exemption, OTHER},
};

const OP_REPLY: u32 = 1;
const OP_QUERY: u32 = 2004;
const OP_COMPRESSED: u32 = 2012;
const OP_MSG: u32 = 2013;
/// In a request, it means that there is no response.
const MORE_TO_COME: u32 = 1 << 1;
const HEADER_BYTES: usize = 16;
const MESSAGE_BYTES_MAX: usize = 64 << 20;
const READ_BYTES: usize = 16 << 10;
const COMMAND_NOT_FOUND: &str = "59";
/// `CursorKilled` and `ClientDisconnect`, with which a wait ends when its client leaves.
const WAIT_ENDINGS: [&str; 2] = ["237", "279"];

/// Their argument is a collection. That of other commands may be data, such as a user's name.
#[rustfmt::skip]
const COLLECTION_COMMANDS: &[&str] = &[
    "find", "insert", "update", "delete", "aggregate", "findAndModify", "count", "distinct", "killCursors", "create", "drop",
    "createIndexes", "dropIndexes", "listIndexes", "collMod", "collStats", "compact", "mapReduce", "validate",
];
/// Drivers and the members of a replica set send these by themselves.
#[rustfmt::skip]
const NEGOTIATION_COMMANDS: &[&str] = &[
    "hello", "isMaster", "saslStart", "saslContinue", "authenticate", "buildInfo", "endSessions", "replSetHeartbeat",
    "replSetUpdatePosition",
];
#[rustfmt::skip]
const OTHER_COMMANDS: &[&str] = &[
    "getMore", "bulkWrite", "commitTransaction", "abortTransaction", "ping", "explain", "listCollections", "listDatabases",
    "dropDatabase", "renameCollection", "dbStats", "serverStatus", "currentOp", "getParameter", "replSetGetStatus", "createUser",
    "updateUser", "dropUser",
];

struct Header {
    length: usize,
    id: u32,
    response_to: u32,
    code: u32,
}

impl Header {
    fn parse(bytes: &[u8]) -> Result<Self, Step> {
        let mut reader = Reader(bytes);
        let mut field = || reader.u32_le().ok_or(Step::More);
        let length = field()? as usize;
        if !(HEADER_BYTES + 1..=MESSAGE_BYTES_MAX).contains(&length) {
            return Err(Step::Invalid);
        }
        let header = Self { length, id: field()?, response_to: field()?, code: field()? };
        if matches!(header.code, OP_REPLY | 2001..=OP_MSG) { Ok(header) } else { Err(Step::Invalid) }
    }

    /// The command or the reply in what follows the header.
    fn document<'a>(&self, body: &'a [u8]) -> Option<Document<'a>> {
        let mut reader = Reader(body.get(4..)?);
        match self.code {
            // Sequences of documents may precede it.
            OP_MSG => {
                while reader.u8()? != 0 {
                    let length = reader.u32_le()?.checked_sub(4)?;
                    reader.take(length as usize)?;
                }
            }
            // A query of another collection starts with a filter.
            OP_QUERY if reader.c_string()?.ends_with(b".$cmd") => _ = reader.take(8)?,
            OP_REPLY => _ = reader.take(16)?,
            _ => return None,
        }
        Some(Document::new(reader.0))
    }
}

pub(crate) fn detect(bytes: &[u8]) -> Option<bool> {
    starts(Side::Request, bytes)
}

fn starts(side: Side, bytes: &[u8]) -> Option<bool> {
    match Header::parse(bytes) {
        Ok(header) => Some(side == Side::Response || (header.response_to == 0 && header.code != OP_REPLY)),
        Err(step) => (step == Step::Invalid).then_some(false),
    }
}

fn describe(request: &mut Request, mut command: Document<'_>) {
    let Some(first) = command.next() else { return };
    let among = |names: &[&'static str]| {
        names.iter().copied().find(|name| name.as_bytes().eq_ignore_ascii_case(first.key))
    };
    let name_in =
        |element: Option<Element<'_>>| element.and_then(Element::text).map(name).unwrap_or_default();
    let operation = if let Some(operation) = among(COLLECTION_COMMANDS) {
        request.detail = name_in(Some(first));
        operation
    } else if let Some(operation) = among(NEGOTIATION_COMMANDS) {
        let is_wait = command.get("maxAwaitTimeMS").is_some();
        request.exemption = Some(if is_wait { Exemption::Wait } else { Exemption::Negotiation });
        operation
    } else {
        among(OTHER_COMMANDS).unwrap_or(OTHER)
    };
    if operation == "getMore" {
        request.detail = name_in(command.get("collection"));
        // Only a cursor that awaits data may have a time limit here. Without one, the reply tells.
        request.exemption = command.get("maxTimeMS").map(|_| Exemption::Wait);
        request.may_stay_open = true;
    }
    request.operation = SmolStr::new_static(operation);
    request.namespace = name_in(command.get("$db"));
}

fn conclude(request: &mut Request, reply: &Document<'_>) {
    let (mut is_ok, mut error) = (false, None);
    for element in reply.clone() {
        match element.key {
            b"ok" if element.number() == Some(0) => error = Some(reply.clone()),
            b"nErrors" if element.number() > Some(0) => error = Some(reply.clone()),
            b"writeErrors" => error = error.or(element.children().next().map(Element::children)),
            b"writeConcernError" => error = error.or(Some(element.children())),
            // A result precedes `ok`, and may be longer than what is read.
            b"ok" | b"cursor" | b"value" | b"values" => is_ok = true,
            _ => {}
        }
        if element.key == b"cursor" && request.operation == "getMore" && awaits_data(&element.children()) {
            request.exemption = Some(Exemption::Wait);
        }
    }
    let code_of = |error: Document<'_>| error.get("code")?.number().map(|code| code.to_smolstr());
    match error.map(|error| code_of(error).unwrap_or(SmolStr::new_static(OTHER))) {
        Some(code) if code == COMMAND_NOT_FOUND && request.is_exempt() => request.decline(code),
        Some(code) if WAIT_ENDINGS.contains(&&*code) && request.exemption == Some(Exemption::Wait) => {
            request.status = code
        }
        Some(code) => request.fail(code),
        None if is_ok => {}
        None => request.evidence = Evidence::Unknown,
    }
}

/// Whether a cursor is a change stream, or stays open without results.
fn awaits_data(cursor: &Document<'_>) -> bool {
    let is_empty = cursor.get("nextBatch").is_some_and(|batch| batch.children().next().is_none());
    let is_open = cursor.get("id").and_then(Element::number).is_some_and(|id| id != 0);
    (is_empty && is_open) || cursor.get("postBatchResumeToken").is_some()
}

#[derive(Default)]
pub(crate) struct MongoDb {
    open: VecDeque<(u32, Request)>,
    is_compressed: bool,
}

impl MongoDb {
    fn request(&mut self, header: &Header, body: &[u8], cx: &mut Context<'_>) {
        let mut request = cx.begin(Protocol::MongoDb, OTHER);
        if let Some(command) = header.document(body) {
            describe(&mut request, command);
        }
        let is_one_way = Reader(body).u32_le().is_some_and(|flags| flags & MORE_TO_COME != 0);
        match header.code {
            OP_MSG if is_one_way => cx.finish(request),
            OP_MSG | OP_QUERY => self.open.push_back((header.id, request)),
            _ => cx.finish(Request { evidence: Evidence::Unknown, ..request }),
        }
    }

    /// Further replies to one request, which monitors get, match none.
    fn response(&mut self, header: &Header, body: &[u8], cx: &mut Context<'_>) {
        let index = self.open.iter().position(|(id, _)| *id == header.response_to);
        if let Some((_, mut request)) = index.and_then(|index| self.open.remove(index)) {
            // The reply to a legacy query is a user's document.
            let is_command = header.code == OP_MSG || request.operation != OTHER;
            conclude(
                &mut request,
                &header.document(body).filter(|_| is_command).unwrap_or(Document::new(&[])),
            );
            cx.finish(request);
        }
    }
}

impl Parser for MongoDb {
    fn starts(&self, side: Side, bytes: &[u8]) -> Option<bool> {
        starts(side, bytes)
    }

    fn step(&mut self, side: Side, bytes: &[u8], is_cut: bool, cx: &mut Context<'_>) -> Step {
        let header = match Header::parse(bytes) {
            Ok(header) => header,
            Err(step) => return step,
        };
        if header.code == OP_COMPRESSED {
            self.is_compressed = true;
            return cx.ignore();
        }
        let Some(message) = prefix(bytes, header.length.min(READ_BYTES), is_cut) else { return Step::More };
        match side {
            Side::Request => self.request(&header, &message[HEADER_BYTES..], cx),
            Side::Response => self.response(&header, &message[HEADER_BYTES..], cx),
        }
        Step::Consumed(header.length as u64)
    }

    fn abandon(&mut self, ending: Ending, cx: &mut Context<'_>) {
        mem::take(&mut self.open).into_iter().for_each(|(_, request)| cx.abandon(request, ending));
    }

    /// Drivers send one command at a time, so the next shows that a reply was lost.
    fn is_ordered(&self) -> bool {
        true
    }

    fn is_compressed(&self) -> bool {
        self.is_compressed
    }

    fn requests(&self) -> Requests<'_> {
        Box::new(self.open.iter().rev().map(|(_, request)| request))
    }

    fn open(&self) -> usize {
        self.open.len()
    }

    fn memory_bytes(&self) -> usize {
        self.open.capacity() * REQUEST_BYTES
    }
}
