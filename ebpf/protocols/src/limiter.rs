//! Bounds the number of routes, methods, tables and topics of one service.

mod routes;

use std::collections::HashSet;

use routes::Routes;
use smol_str::SmolStr;

use crate::{Protocol, Request, request::OTHER};

/// gRPC methods, tables, topics and status codes together. Further ones become `_OTHER`.
const NAMES_MAX: usize = 512;

/// Keep one for each service and role. A value that has passed keeps passing, unless a much more frequent route needs its room.
#[derive(Default)]
pub struct Limiter {
    routes: Routes,
    names: HashSet<SmolStr>,
}

impl Limiter {
    /// Replaces the values of `request` that exceed the limits. Call it before reading the name, attributes or labels.
    pub fn apply(&mut self, request: &mut Request) {
        match request.protocol {
            Protocol::Http | Protocol::FastCgi => {
                request.target = self.routes.add(&request.target, request.status != "404", request.end_ns);
            }
            Protocol::Grpc => self.name(&mut request.operation),
            Protocol::Postgres | Protocol::Mysql | Protocol::MongoDb | Protocol::Kafka => {
                self.name(if request.protocol == Protocol::Kafka {
                    &mut request.target
                } else {
                    &mut request.detail
                });
                self.name(&mut request.status);
                self.name(&mut request.error);
            }
            // Their values come from fixed lists.
            Protocol::Redis | Protocol::Dns => {}
        }
    }

    /// What stands for a route in metric labels, if [`Self::apply`] has seen it only once.
    pub fn one_off_label(&self, route: &str) -> Option<SmolStr> {
        self.routes.without_one_off(route)
    }

    fn name(&mut self, name: &mut SmolStr) {
        if name.is_empty() || self.names.contains(name) {
            return;
        }
        if self.names.len() < NAMES_MAX {
            self.names.insert(name.clone());
        } else {
            *name = SmolStr::new_static(OTHER);
        }
    }
}
