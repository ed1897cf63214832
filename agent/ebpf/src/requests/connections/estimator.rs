//! Follows the turns of a connection for as long as no parser understands it.

use std::rc::Rc;

use sextant_ebpf::traffic::{Details, Transfer};
use sextant_ebpf_protocols::{Estimate, Role, Turns};

use crate::requests::{attribution::Link, report::Report};

/// More than it takes to give up on detecting a protocol.
const UNCONFIRMED_MAX: usize = 32;

pub(super) struct Estimator {
    /// Otherwise its protocol is unknown, or compressed.
    is_ciphertext: bool,
    pub is_server: bool,
    /// Whether its exchanges count. On an older connection, a parser may yet find a request, and then they were none.
    pub is_confirmed: bool,
    unconfirmed: Vec<Estimate>,
    has_read: bool,
    has_written: bool,
    turns: Turns,
}

impl Estimator {
    pub fn new(first: &Transfer<'_>, is_ciphertext: bool) -> Self {
        Self {
            is_ciphertext,
            is_server: first.is_server == Some(true),
            is_confirmed: is_ciphertext || first.is_from_start,
            unconfirmed: Vec::new(),
            has_read: false,
            has_written: false,
            turns: Turns::default(),
        }
    }

    /// One turn may be unreadable only because its TLS session is not yet tied to the socket.
    pub fn has_both_directions(&self) -> bool {
        self.has_read && self.has_written
    }

    pub fn transfer(
        &mut self,
        transfer: &Transfer<'_>,
        details: &Details,
        link: &Rc<Link>,
        report: &mut Report<'_>,
    ) {
        let Transfer { time_ns, is_write, length, .. } = *transfer;
        self.has_written |= is_write;
        self.has_read |= !is_write;
        if transfer.is_after_loss {
            let estimate = self.turns.gap();
            self.report(estimate, link, report);
        }
        // An SDK reports the requests that the probes cannot read.
        if link.is_tls && self.is_confirmed && self.has_both_directions() && !report.skips(&link.owner) {
            report.unreadable.mark(link, self.is_server, time_ns);
        }
        let sender = if is_write == self.is_server { Role::Server } else { Role::Client };
        let header = if self.is_ciphertext { transfer.captured } else { &[] };
        let estimate =
            self.turns.data(sender, details.arrived_ns.unwrap_or(time_ns), time_ns, header, length);
        self.report(estimate, link, report);
    }

    pub fn expire(&mut self, now_ns: u64, link: &Rc<Link>, report: &mut Report<'_>) {
        let estimate = self.turns.expire(now_ns);
        self.report(estimate, link, report);
    }

    fn report(&mut self, estimate: Option<Estimate>, link: &Rc<Link>, report: &mut Report<'_>) {
        if self.is_confirmed {
            for estimate in self.unconfirmed.drain(..).chain(estimate) {
                report.add_estimate(link, self.is_server, estimate);
            }
        } else if self.unconfirmed.len() < UNCONFIRMED_MAX {
            self.unconfirmed.extend(estimate);
        }
    }
}
