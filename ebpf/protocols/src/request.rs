//! A finished request, and its name and attributes by OpenTelemetry's semantic conventions.

mod counting;

use std::{
    hash::{DefaultHasher, Hasher},
    net::IpAddr,
    num::NonZeroU64,
};

pub(crate) use counting::{Evidence, Exemption};
use smol_str::{SmolStr, ToSmolStr};

/// An application protocol.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Protocol {
    /// HTTP/1.x and HTTP/2.
    Http,
    FastCgi,
    Grpc,
    Postgres,
    Mysql,
    MongoDb,
    Redis,
    Kafka,
    Dns,
}

impl Protocol {
    /// The name in lower case, for labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::FastCgi => "fastcgi",
            Self::Grpc => "grpc",
            Self::Postgres => "postgresql",
            Self::Mysql => "mysql",
            Self::MongoDb => "mongodb",
            Self::Redis => "redis",
            Self::Kafka => "kafka",
            Self::Dns => "dns",
        }
    }

    /// Whether its requests have an HTTP method, path and status. gRPC has its own names for these.
    pub fn has_http_semantics(self) -> bool {
        matches!(self, Self::Http | Self::FastCgi)
    }

    pub fn is_database(self) -> bool {
        matches!(self, Self::Postgres | Self::Mysql | Self::MongoDb | Self::Redis)
    }
}

/// The side of a connection that the observed process is on.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Role {
    Client,
    Server,
}

/// A W3C `traceparent` that a request carried.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TraceParent {
    pub trace_id: [u8; 16],
    pub span_id: [u8; 8],
    pub is_sampled: bool,
}

impl TraceParent {
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut parts = text.trim_ascii().split(|&byte| byte == b'-');
        let [version] = hex(parts.next()?)?;
        let (trace_id, span_id, [flags]) = (hex(parts.next()?)?, hex(parts.next()?)?, hex(parts.next()?)?);
        // Later versions may add fields.
        let is_valid = version != 0xff && (version > 0 || parts.next().is_none());
        (is_valid && trace_id != [0; 16] && span_id != [0; 8]).then_some(Self {
            trace_id,
            span_id,
            is_sampled: flags & 1 == 1,
        })
    }
}

fn hex<const N: usize>(text: &[u8]) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok().map(|()| bytes)
}

/// As much of a `User-Agent` as it takes to recognize a probe.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum UserAgent {
    #[default]
    Absent,
    Kubelet,
    Hash(u32),
}

impl UserAgent {
    pub(crate) fn of(value: &[u8]) -> Self {
        match hash_of(value) {
            None => Self::Absent,
            _ if value.starts_with(b"kube-probe/") => Self::Kubelet,
            Some(hash) => Self::Hash(hash.get() as u32),
        }
    }
}

/// `None` for an empty value.
pub(crate) fn hash_of(value: &[u8]) -> Option<NonZeroU64> {
    let mut hasher = DefaultHasher::new();
    hasher.write(value);
    NonZeroU64::new(hasher.finish()).filter(|_| !value.is_empty())
}

/// The value of an attribute.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Value<'a> {
    Text(&'a str),
    Integer(i64),
}

/// One request and its response. Strings are empty if they are unknown or do not apply.
///
/// After [`Limiter::apply`](crate::Limiter::apply), `operation`, `target`, `status` and `error` have few values and suit metric labels.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Request {
    pub protocol: Protocol,
    pub role: Role,
    /// When the first byte of the request was seen or reached the server, on the caller's clock.
    pub start_ns: u64,
    /// When the last byte of the response was seen. Never before `start_ns`.
    pub end_ns: u64,
    pub parent: Option<TraceParent>,
    /// `GET`, `shop.Cart/Add`, `SELECT`, `HSET`, `Produce`, or a DNS record type.
    pub operation: SmolStr,
    /// The HTTP route or the Kafka topic.
    pub target: SmolStr,
    /// `404`, `NOT_FOUND`, an SQLSTATE, a MySQL error number, `WRONGTYPE`, a Kafka error name, or `NXDOMAIN`.
    pub status: SmolStr,
    /// `error.type`. The span's status is an error unless this is empty.
    pub error: SmolStr,
    /// The URL path or the query, without values; or the DNS name.
    pub(crate) text: SmolStr,
    /// The HTTP version, the table, or the Kafka client id.
    pub(crate) detail: SmolStr,
    /// The database.
    pub(crate) namespace: SmolStr,
    /// Those in a DNS response.
    pub(crate) addresses: Box<[IpAddr]>,
    pub(crate) agent: UserAgent,
    pub(crate) offset: Option<u64>,
    pub(crate) stream: Option<u32>,
    pub(crate) id: Option<NonZeroU64>,
    pub(crate) evidence: Evidence,
    pub(crate) exemption: Option<Exemption>,
    /// It is no sign of trouble if it stays open for long.
    pub(crate) may_stay_open: bool,
    /// How long it waited until the server read it, or the client could write it.
    pub(crate) queue_ns: u64,
    /// If it is a stream, how long its response took to begin.
    pub(crate) first_byte_ns: Option<u64>,
}

impl Request {
    /// A request with no more than its times.
    pub fn new(protocol: Protocol, role: Role, start_ns: u64) -> Self {
        Self {
            protocol,
            role,
            start_ns,
            end_ns: start_ns,
            parent: None,
            operation: SmolStr::default(),
            target: SmolStr::default(),
            status: SmolStr::default(),
            error: SmolStr::default(),
            text: SmolStr::default(),
            detail: SmolStr::default(),
            namespace: SmolStr::default(),
            addresses: Box::default(),
            agent: UserAgent::Absent,
            offset: None,
            stream: None,
            id: None,
            evidence: Evidence::Seen,
            exemption: None,
            may_stay_open: false,
            queue_ns: 0,
            first_byte_ns: None,
        }
    }

    pub fn is_error(&self) -> bool {
        !self.error.is_empty()
    }

    /// Where it began among the bytes that were fed in its direction, however they were split. `None` if only its response was seen.
    pub fn offset(&self) -> Option<u64> {
        self.offset
    }

    /// The id of its HTTP/2 stream.
    pub fn stream(&self) -> Option<u32> {
        self.stream
    }

    /// A hash of its `X-Request-ID`.
    pub fn request_id(&self) -> Option<u64> {
        self.id.map(NonZeroU64::get)
    }

    /// An estimate of its size with its strings.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.text.len() + self.detail.len() + size_of_val(&*self.addresses)
    }

    /// Whether it is the kubelet's HTTP probe, or a gRPC health check.
    pub fn is_probe(&self) -> bool {
        self.agent == UserAgent::Kubelet || self.operation == "grpc.health.v1.Health/Check"
    }

    /// Whether it is an HTTP `GET` with this user agent, and the route of this path.
    pub fn is_get(&self, path: &str, user_agent: &str) -> bool {
        self.protocol.has_http_semantics()
            && self.operation == "GET"
            && self.agent == UserAgent::of(user_agent.trim().as_bytes())
            && self.text == crate::path::template(path.as_bytes())
    }

    /// The name in a client's DNS query, and the addresses that it resolved to.
    pub fn resolved(&self) -> Option<(&str, &[IpAddr])> {
        (!self.addresses.is_empty()).then(|| (&*self.text, &*self.addresses))
    }

    /// The span's name.
    pub fn name(&self) -> String {
        let (first, second) = match (self.protocol, &*self.operation) {
            (Protocol::Http | Protocol::FastCgi, "" | OTHER) => ("HTTP", &*self.target),
            (Protocol::Dns, kind) => ("DNS", kind),
            (_, "" | OTHER) => (self.protocol.name(), ""),
            (Protocol::Postgres | Protocol::Mysql | Protocol::MongoDb, operation) => {
                (operation, &*self.detail)
            }
            (_, operation) => (operation, &*self.target),
        };
        if second.is_empty() { first.to_owned() } else { [first, " ", second].concat() }
    }

    /// Calls `visit` with each attribute of the span. Addresses, ports and `url.scheme` are the caller's to add.
    pub fn attributes(&self, mut visit: impl FnMut(&'static str, Value<'_>)) {
        if let (Protocol::Http | Protocol::FastCgi, Ok(code)) = (self.protocol, self.status.parse()) {
            visit("http.response.status_code", Value::Integer(code));
        }
        if let (Protocol::Grpc, Some(code)) =
            (self.protocol, GRPC_CODES.iter().position(|name| self.status == *name))
        {
            visit("rpc.grpc.status_code", Value::Integer(code as i64));
        }
        self.counting_attributes(&mut visit);
        let mut text = |key, value: &str| {
            if !value.is_empty() {
                visit(key, Value::Text(value));
            }
        };
        text("error.type", &self.error);
        match self.protocol {
            Protocol::Http | Protocol::FastCgi => {
                text("http.request.method", &self.operation);
                text(if self.role == Role::Server { "http.route" } else { "url.template" }, &self.target);
                text("url.path", &self.text);
                if self.protocol == Protocol::FastCgi {
                    text("network.protocol.name", self.protocol.name());
                }
                text("network.protocol.version", &self.detail);
            }
            Protocol::Grpc => {
                let (service, method) = self.operation.split_once('/').unwrap_or(("", &self.operation));
                text("rpc.system", "grpc");
                text("rpc.service", service);
                text("rpc.method", method);
            }
            Protocol::Postgres | Protocol::Mysql | Protocol::MongoDb | Protocol::Redis => {
                text("db.system.name", self.protocol.name());
                text("db.namespace", &self.namespace);
                text("db.operation.name", &self.operation);
                text("db.collection.name", &self.detail);
                text("db.query.text", &self.text);
                text("db.response.status_code", &self.status);
            }
            Protocol::Kafka => {
                text("messaging.system", "kafka");
                text("messaging.operation.name", &self.operation);
                match &*self.operation {
                    "Produce" => text("messaging.operation.type", "send"),
                    "Fetch" => text("messaging.operation.type", "receive"),
                    "OffsetCommit" => text("messaging.operation.type", "settle"),
                    _ => {}
                }
                text("messaging.destination.name", &self.target);
                text("messaging.client.id", &self.detail);
            }
            Protocol::Dns => {
                text("network.protocol.name", "dns");
                text("dns.question.name", &self.text);
                text("dns.question.type", &self.operation);
                text("dns.response_code", &self.status);
            }
        }
    }

    /// Sets a status that is also an error.
    pub(crate) fn fail(&mut self, status: SmolStr) {
        self.error = status.clone();
        self.status = status;
    }

    /// A proxy that makes the `X-Request-ID` may return it in its response.
    pub(crate) fn set_returned_id(&mut self, id: Option<NonZeroU64>) {
        self.id = self.id.or(id.filter(|_| self.role == Role::Server));
    }

    /// Takes an HTTP request's target, after its method.
    pub(crate) fn set_target(&mut self, target: &[u8]) {
        self.set_path(crate::path::template(target));
        if self.operation == "GET" && crate::streaming::is_long_poll(target) {
            self.exemption = Some(Exemption::Wait);
        }
    }

    pub(crate) fn set_path(&mut self, template: SmolStr) {
        self.target = template.clone();
        self.text = template;
    }

    /// A client's mistake is no error of the server.
    pub(crate) fn set_http_status(&mut self, code: u16) {
        self.status = code.to_smolstr();
        if code >= if self.role == Role::Server { 500 } else { 400 } {
            self.error = self.status.clone();
        }
    }

    pub(crate) fn set_grpc_status(&mut self, code: usize) {
        self.status = SmolStr::new_static(GRPC_CODES.get(code).unwrap_or(&"UNKNOWN"));
        let is_servers_fault = matches!(code, 2 | 4 | 12..=15 | 17..);
        let is_error = is_servers_fault || (code != 0 && self.role == Role::Client);
        self.error = if is_error { self.status.clone() } else { SmolStr::default() };
    }
}

/// Replaces a value that is not in a known set, or beyond a limit.
pub(crate) const OTHER: &str = "_OTHER";

#[rustfmt::skip]
const GRPC_CODES: [&str; 17] = [
    "OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS", "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS",
    "UNAUTHENTICATED",
];
