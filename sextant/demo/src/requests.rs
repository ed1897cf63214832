//! Simulates requests as trees of spans.

use rand::{RngExt, rngs::SmallRng};

use crate::shop::{Cluster, Pod, SECOND_NS, Wave};

/// How many requests to a faulty pod give up waiting for a connection.
const POOL_TIMEOUTS: f64 = 0.4;
const ACQUIRE_TIMEOUT_MS: f64 = 2000.0;
const BAD_PLAN_MS: f64 = 1200.0;
const STATEMENT_TIMEOUT_MS: f64 = 1500.0;
/// Failures that are always there.
const PAYMENT_FAILURES: f64 = 0.008;
const NETWORK_NS: i64 = 400_000;

pub(crate) const ACQUIRE: &str = "db.pool.acquire";
pub(crate) const PRICING: &str = "pricing.apply";
const LIST_PRODUCTS: &str = "SELECT * FROM products ORDER BY rank LIMIT $1";

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    Server,
    Client,
    Internal,
    /// A client span without a server span.
    Database,
}

/// What a request does.
pub(crate) struct Step {
    pub kind: Kind,
    /// The workload that does the work. An internal step has none.
    pub workload: &'static str,
    pub name: &'static str,
    pub statement: &'static str,
    /// The usual duration, without that of `steps`.
    millis: f64,
    steps: &'static [Step],
}

const fn serve(workload: &'static str, name: &'static str, millis: f64, steps: &'static [Step]) -> Step {
    Step { kind: Kind::Server, workload, name, statement: "", millis, steps }
}

const fn query(workload: &'static str, name: &'static str, statement: &'static str, millis: f64) -> Step {
    Step { kind: Kind::Database, workload, name, statement, millis, steps: &[] }
}

const fn work(name: &'static str, millis: f64) -> Step {
    Step { kind: Kind::Internal, workload: "", name, statement: "", millis, steps: &[] }
}

const GET_CART: Step = serve("cart", "GET /cart", 2.0, &[query("redis", "HGETALL", "HGETALL cart:?", 0.6)]);

/// The routes of the frontend, with their share of the traffic and the share of their traces that is kept.
#[rustfmt::skip]
static ROUTES: [(f64, f64, Step); 4] = [
    (0.35, 0.05, serve("frontend", "GET /", 9.0, &[
        serve("catalog", "GET /products", 6.0, &[
            query("postgresql", "SELECT products", LIST_PRODUCTS, 11.0)]),
    ])),
    (0.35, 0.05, serve("frontend", "GET /product/{id}", 7.0, &[
        serve("catalog", "GET /products/{id}", 3.0, &[
            query("postgresql", "SELECT products", "SELECT * FROM products WHERE id = $1", 3.0)]),
    ])),
    (0.15, 0.05, serve("frontend", "POST /cart", 4.0, &[
        serve("cart", "POST /cart/items", 2.5, &[query("redis", "HINCRBY", "HINCRBY cart:? ? ?", 0.7)]),
    ])),
    (0.15, 0.2, serve("frontend", "POST /checkout", 6.0, &[
        serve("checkout", "POST /checkout", 8.0, &[
            GET_CART,
            work(PRICING, 3.0),
            serve("shipping", "POST /quote", 14.0, &[]),
            work(ACQUIRE, 0.2),
            serve("payment", "POST /charge", 55.0, &[]),
            query("postgresql", "INSERT orders", "INSERT INTO orders (customer, total) VALUES ($1, $2)", 6.0),
        ]),
    ])),
];

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Failure {
    PoolTimeout,
    StatementTimeout,
    Processor,
    /// A step below this one failed.
    Inherited,
}

impl Failure {
    pub(crate) fn message(self) -> &'static str {
        match self {
            Self::PoolTimeout => "connection pool exhausted: no connection after 2s (pool_size=2)",
            Self::StatementTimeout => "canceling statement due to statement timeout",
            Self::Processor => "the card processor did not respond",
            Self::Inherited => "request failed with status 500",
        }
    }
}

pub(crate) struct Span {
    pub step: &'static Step,
    pub kind: Kind,
    /// An index of the shop's pods.
    pub pod: usize,
    pub id: u64,
    /// An index of the request's spans.
    pub parent: Option<usize>,
    pub start_ns: i64,
    pub end_ns: i64,
    pub failure: Option<Failure>,
    /// Whether it waited for a database connection.
    pub has_waited: bool,
}

impl Span {
    pub(crate) fn seconds(&self) -> f64 {
        (self.end_ns - self.start_ns) as f64 / 1e9
    }

    pub(crate) fn is_slow_statement(&self) -> bool {
        self.kind == Kind::Database && self.seconds() > 0.5
    }

    pub(crate) fn status_code(&self) -> u16 {
        if self.failure.is_some() { 500 } else { 200 }
    }
}

pub(crate) struct Request {
    pub trace_id: u128,
    /// Whether its spans and log lines are sent. All failed requests are, and those with a slow statement.
    pub is_sampled: bool,
    pub tier: &'static str,
    /// A parent comes before its children.
    pub spans: Vec<Span>,
}

impl Request {
    /// The order number, which only the checkout service knows.
    pub fn order(&self, span: &Span) -> Option<String> {
        let is_checkout = (span.kind, span.step.workload) == (Kind::Server, "checkout");
        is_checkout.then(|| (10_000_000 + self.trace_id % 90_000_000).to_string())
    }
}

/// The requests of one cluster that start within one second.
pub(crate) struct Second<'a> {
    pub pods: &'a [Pod],
    pub cluster: &'static Cluster,
    pub t: i64,
    pub random: &'a mut SmallRng,
}

impl Second<'_> {
    /// `unix_ns` is the start of the second.
    pub(crate) fn requests(mut self, unix_ns: i64) -> Vec<Request> {
        let rate = Wave::new(self.cluster.requests_per_second, self.cluster.name).at(self.t);
        let count = (rate + self.random.random::<f64>()) as usize;
        (0..count).map(|_| self.request(unix_ns)).collect()
    }

    fn request(&mut self, unix_ns: i64) -> Request {
        let mut choice: f64 = self.random.random();
        let route = ROUTES.iter().find(|(share, ..)| {
            choice -= share;
            choice < 0.0
        });
        let (_, sampling, step) = route.unwrap_or(&ROUTES[0]);
        let (mut spans, start_ns) = (Vec::new(), unix_ns + self.random.random_range(0..SECOND_NS));
        self.run(step, step.kind, None, start_ns, &mut spans);
        Request {
            trace_id: self.random.random(),
            is_sampled: spans[0].failure.is_some()
                || self.random.random_bool(*sampling)
                || spans.iter().any(Span::is_slow_statement),
            tier: ["guest", "guest", "member", "plus"][self.random.random_range(0..4)],
            spans,
        }
    }

    fn choose_pod(&mut self, workload: &str) -> usize {
        let fits = |pod: &Pod| {
            std::ptr::eq(pod.cluster, self.cluster) && pod.workload.name == workload && pod.is_ready(self.t)
        };
        let ready: Vec<_> = (0..self.pods.len()).filter(|&index| fits(&self.pods[index])).collect();
        ready[self.random.random_range(0..ready.len())]
    }

    /// Adds the span of a step and those below it. Returns its index.
    fn run(
        &mut self,
        step: &'static Step,
        kind: Kind,
        parent: Option<usize>,
        start_ns: i64,
        spans: &mut Vec<Span>,
    ) -> usize {
        let pod = match parent {
            Some(parent) if kind != Kind::Server => spans[parent].pod,
            _ => self.choose_pod(step.workload),
        };
        let (own_ns, failure, has_waited) = match kind {
            Kind::Client => (2 * NETWORK_NS, None, false),
            _ => self.own_work(step, self.pods[pod].revision.is_faulty),
        };
        let (index, id, end_ns) = (spans.len(), self.random.random(), start_ns + own_ns / 2);
        spans.push(Span { step, kind, pod, id, parent, start_ns, end_ns, failure, has_waited });
        let steps = if kind == Kind::Client { std::slice::from_ref(step) } else { step.steps };
        for next in steps {
            let next_kind =
                if kind == Kind::Server && next.kind == Kind::Server { Kind::Client } else { next.kind };
            let child = self.run(next, next_kind, Some(index), spans[index].end_ns, spans);
            spans[index].end_ns = spans[child].end_ns;
            spans[index].has_waited |= next_kind == Kind::Internal && spans[child].has_waited;
            if let Some(failure) = spans[child].failure {
                let is_own = matches!(next_kind, Kind::Internal | Kind::Database);
                spans[index].failure = Some(if is_own { failure } else { Failure::Inherited });
                break;
            }
        }
        spans[index].end_ns += own_ns / 2;
        index
    }

    /// The nanoseconds that a step itself takes, how it fails, and whether it waits for a connection.
    fn own_work(&mut self, step: &Step, is_faulty: bool) -> (i64, Option<Failure>, bool) {
        let chance: f64 = self.random.random();
        // From 0.7 to 2.5, with a long tail.
        let spread = 0.7 + 0.5 * chance + 1.3 * chance.powi(12);
        let has_bad_plan = step.statement == LIST_PRODUCTS
            && self.cluster.bad_plan_since.is_some_and(|since| since <= self.t);
        let (millis, failure, has_waited) = match step.name {
            PRICING if is_faulty => (170.0 * spread, None, false),
            ACQUIRE if is_faulty && chance < POOL_TIMEOUTS => {
                (ACQUIRE_TIMEOUT_MS, Some(Failure::PoolTimeout), true)
            }
            ACQUIRE if is_faulty && chance < 0.85 => (ACQUIRE_TIMEOUT_MS * chance, None, true),
            _ if has_bad_plan && BAD_PLAN_MS * spread > STATEMENT_TIMEOUT_MS => {
                (STATEMENT_TIMEOUT_MS, Some(Failure::StatementTimeout), false)
            }
            _ if has_bad_plan => (BAD_PLAN_MS * spread, None, false),
            _ if step.workload == "payment" && chance < PAYMENT_FAILURES => {
                (300.0, Some(Failure::Processor), false)
            }
            _ => (step.millis * spread, None, false),
        };
        ((millis * 1e6) as i64, failure, has_waited)
    }
}
