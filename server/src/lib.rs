//! What roles share to serve clients: listeners, tenants, request parameters and bodies, and error responses.

#![forbid(unsafe_code)]

pub mod body;
mod budget;
pub mod latency;
mod listeners;
mod methods;
pub mod own_traces;
pub mod params;
mod response;
mod revocation;
mod stalls;
pub mod tenants;
pub mod threads;

pub use budget::{Lazy, ResponseWriter, bound_responses, json, keep_for_response, listing_permit};
pub use listeners::{Bound, bind};
pub use methods::{CorsOrigin, methods, only_declared};
pub use params::{BadParameter, Params, parse_span, parse_time};
pub use response::{error, from_parts, not_found, plain, plain_error, push_string, redirect};
pub use revocation::end_revoked;
pub use stalls::{SEND_TIMEOUT, drop_stalled};
pub use tenants::{TenantResolver, Tenants, full_path, one_tenant};
