//! Recognizes the standard errors of operating systems, runtimes and protocols, and finds the call in which each arose.

use super::{Health, View};
use crate::{Evidence, Object, grades, words::has_any};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Trouble {
    Forbidden,
    Certificate,
    Credentials,
    Connections,
    Pool,
    Memory,
    Disk,
    Lock,
    Dns,
    Refused,
    Unreachable,
}

/// Each with the reasons of failed calls, and phrases in lower case. The first match wins.
const TROUBLES: &[(Trouble, &[&str], &str)] = &[
    (Trouble::Forbidden, &["403"], "is forbidden: user|forbidden (user=|403: forbidden|403 forbidden"),
    (
        Trouble::Certificate,
        &[],
        "x509:|certificate has expired|certificate expired|certificate verify|bad certificate|pkix path|cert_has_expired",
    ),
    (
        Trouble::Credentials,
        &[
            "401",
            "UNAUTHENTICATED",
            "28000",
            "28P01",
            "1045",
            "WRONGPASS",
            "NOAUTH",
            "SASL_AUTHENTICATION_FAILED",
        ],
        "authentication failed|access denied for user|wrongpass|noauth |invalid password|401 unauthorized|401: unauthorized|access_refused",
    ),
    (
        Trouble::Connections,
        &["53300", "1040"],
        "too many connections|too many clients|connection slots|max number of clients|max_user_connections|too many open files|connections are not enough|\
         cannot assign requested address|eaddrnotavail",
    ),
    (
        Trouble::Pool,
        &[],
        "pool exhausted|pool is exhausted|pool timeout|pooltimeout|pool timed out|connection from pool|connection from the pool|\
         queuepool limit|connection is not available",
    ),
    (
        Trouble::Memory,
        &["OOM", "53200"],
        "out of memory|memoryerror|cannot allocate memory|oom command not allowed",
    ),
    (
        Trouble::Disk,
        &["53100", "MISCONF"],
        "no space left|disk quota exceeded|disk is full|disk full|enospc|misconf ",
    ),
    (
        Trouble::Lock,
        &["40P01", "55P03", "1205", "1213"],
        "deadlock|lock wait timeout|lock timeout|database is locked|lock on relation|lock on transaction",
    ),
    (
        Trouble::Dns,
        &["NXDOMAIN", "SERVFAIL", "REFUSED"],
        "no such host|name or service not known|name resolution|unknownhost|enotfound |eai_again|could not resolve|could not be resolved|\
         could not translate host|host not found|tcp: lookup |bad address '|name resolver error|dns resolution failed",
    ),
    (Trouble::Refused, &["connection_refused"], "connection refused|econnrefused"),
    (
        Trouble::Unreachable,
        &["connection_timeout", "unreachable"],
        "i/o timeout|connect timed out|connection timed out|connecttimeout|no route to host|is unreachable|etimedout",
    ),
];

/// An error at its origin, without the callers that pass it on.
pub struct Complaint<'a> {
    pub client: &'a Object,
    /// Unknown if the error is the client's own, or if nothing shows whom it called.
    pub server: Option<&'a Object>,
    pub message: &'a str,
    pub since: i64,
    pub evidence: Evidence,
    /// Lower if nothing but a log shows harm.
    pub confidence: f64,
}

impl Trouble {
    pub fn of_message(lower: &str) -> Option<Self> {
        // The error for exhausted ports is also that for an address which the pod does not have.
        if has_any(lower, "cannot assign requested|eaddrnotavail") && has_any(lower, "bind|listen|::1") {
            return None;
        }
        TROUBLES.iter().find(|(_, _, phrases)| has_any(lower, phrases)).map(|row| row.0)
    }

    pub fn of_reason(reason: &str) -> Option<Self> {
        TROUBLES.iter().find(|(_, reasons, _)| reasons.contains(&reason)).map(|row| row.0)
    }
}

impl Complaint<'_> {
    /// The server if it is known, or else the client.
    pub fn origin(&self) -> &Object {
        self.server.unwrap_or(self.client)
    }
}

impl View<'_> {
    pub fn complaints(&self, trouble: Trouble) -> Vec<Complaint<'_>> {
        let all = self.cluster.workloads.keys().filter_map(|id| Some((id, self.complaint(id, trouble)?)));
        let all: std::collections::BTreeMap<_, _> = all.collect();
        let (callees, callers) = (&self.dependencies.callees, &self.dependencies.callers);
        // A server logs the errors that it returns.
        let is_server = |id: &Object| {
            let mut calls = callers.of(id).iter().filter_map(|caller| self.traffic.edge(caller, id));
            all.get(id).is_some_and(|own| own.server.is_none())
                && (callees.of(id).is_empty()
                    || self.cluster.is_database(id)
                    || calls.any(|edge| edge.trouble() == Some(trouble)))
                && callers.of(id).iter().any(|c| all.contains_key(c))
        };
        let origins = all.values().filter(|own| !is_server(own.client)).filter_map(|own| {
            let deeper = callees.of(own.client).iter().find(|callee| all.contains_key(callee));
            deeper.is_none_or(is_server).then(|| Complaint {
                server: deeper.or(own.server),
                evidence: own.evidence.clone(),
                ..*own
            })
        });
        origins.collect()
    }

    fn complaint<'s>(&'s self, client: &'s Object, trouble: Trouble) -> Option<Complaint<'s>> {
        let pods = self.cluster.pods_of(client);
        let is_failing = || pods.iter().any(|pod| pod.is_failing(self.at));
        let line = self.logs.of(client).iter().find(|line| {
            let began_with_harm = || {
                self.traffic
                    .services
                    .get(client)
                    .and_then(Health::since)
                    .is_some_and(|since| since <= line.since + crate::curve::FRESH)
            };
            let is_denied_by_api = line.latest.sample.contains("system:serviceaccount:") && !pods.is_empty();
            line.trouble == Some(trouble)
                && (line.is_new
                    || is_failing()
                    || began_with_harm()
                    || (is_denied_by_api && !line.is_chronic))
        });
        let span = self.traces.new_errors.of(client).last().and_then(|span| {
            let since = self.traffic.services.get(client)?.failing?.since;
            let message = span.value.error.as_deref().filter(|error| {
                Trouble::of_reason(error).or_else(|| Trouble::of_message(&error.to_ascii_lowercase()))
                    == Some(trouble)
            })?;
            Some((message, since, self.traces.deepest_error(client)?))
        });
        if line.is_none() && span.is_none() && !self.traffic.failing_clients.contains(client) {
            return None;
        }
        let call = |is_it: &dyn Fn(&Health<'_>) -> bool| {
            let mut callees = self.dependencies.callees.of(client).iter();
            callees.find_map(|server| {
                Some((server, self.traffic.edge(client, server).filter(|edge| is_it(edge))?))
            })
        };
        let failed = call(&|edge| edge.trouble() == Some(trouble));
        let (message, since, evidence) = match (line, failed) {
            (Some(line), _) => (line.latest.value.sample.as_str(), line.since, line.evidence()),
            (None, Some((server, edge))) => {
                (edge.reason, edge.since()?, edge.edge_evidence(client, server).into_iter().next()?)
            }
            (None, None) => span?,
        };
        // A failed handshake leaves no request, so the calls just stop.
        let is_handshake = matches!(trouble, Trouble::Certificate | Trouble::Credentials);
        let guessed =
            || call(&|edge| edge.blames_server()).or_else(|| call(&|edge| is_handshake && edge.has_stopped));
        let named = line.and_then(|line| line.peers.first()).filter(|_| trouble != Trouble::Disk);
        let server = failed.map(|call| call.0).or(named).or_else(|| Some(guessed()?.0));
        let is_harmful = failed.is_some() || is_failing() || self.traffic.is_degraded(client);
        Some(Complaint {
            client,
            server,
            message,
            since,
            evidence,
            confidence: if is_harmful { grades::KNOWN_ERROR } else { grades::UNPROVEN },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Trouble;

    #[test]
    fn a_wrong_address_is_not_a_lack_of_connections() {
        let trouble = |call| Trouble::of_message(&format!("{call}: cannot assign requested address"));
        assert_eq!(trouble("dial tcp 10.0.0.1:80: connect"), Some(Trouble::Connections));
        assert_eq!(["listen tcp 10.0.0.1:80: bind", "dial tcp [::1]:80: connect"].map(trouble), [None; 2]);
    }
}
