//! Bounds the number of routes, methods, tables and topics of one service.

use std::collections::{HashMap, HashSet};

use smol_str::SmolStr;

use crate::{Protocol, Request, request::OTHER};

/// Different segments after one prefix of a route. Further ones become `*`.
const SEGMENTS_MAX: usize = 64;
/// Prefixes of all routes together. Then a new route ends in `*` after its longest known prefix.
const PREFIXES_MAX: usize = 1024;
/// gRPC methods, tables, topics and status codes together. Further ones become `_OTHER`.
const NAMES_MAX: usize = 512;

/// Keep one for each service and role. A value that has passed once always passes, so series do not change their labels.
#[derive(Default)]
pub struct Limiter {
    /// Each known prefix, with the number of segments that follow it.
    prefixes: HashMap<SmolStr, usize>,
    names: HashSet<SmolStr>,
}

impl Limiter {
    /// Replaces the values of `request` that exceed the limits. Call it before reading the name, attributes or labels.
    pub fn apply(&mut self, request: &mut Request) {
        match request.protocol {
            Protocol::Http if request.target.is_empty() || self.prefixes.contains_key(&request.target) => {}
            Protocol::Http => {
                // A scanner must leave room for the real routes.
                let share = if request.status == "404" { 4 } else { 1 };
                request.target = self.route(&request.target, SEGMENTS_MAX / share, PREFIXES_MAX / share);
            }
            Protocol::Grpc => self.name(&mut request.operation),
            Protocol::Postgres | Protocol::Mysql | Protocol::Kafka => {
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

    fn route(&mut self, path: &str, segments_max: usize, prefixes_max: usize) -> SmolStr {
        let mut route = String::new();
        for segment in path.split('/').skip(1) {
            let parent = route.len();
            route.extend(["/", segment]);
            if self.prefixes.contains_key(&*route) {
                continue;
            }
            let is_full = self.prefixes.len() >= prefixes_max;
            let siblings = self.prefixes.entry(route[..parent].into()).or_default();
            if is_full || *siblings >= segments_max {
                route.replace_range(parent + 1.., "*");
                if is_full && !self.prefixes.contains_key(&*route) {
                    break;
                }
            } else {
                *siblings += 1;
            }
            self.prefixes.entry(route.as_str().into()).or_default();
        }
        route.into()
    }
}
