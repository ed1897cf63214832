//! What rules, the Alertmanager and receivers share: alerts, notifications, context and history.
//!
//! Times are Unix milliseconds. A tenant's keys in the alerting state:
//!
//! | prefix | holds |
//! |---|---|
//! | `TENANT/rules/` | rule groups and the state of their alerts |
//! | `TENANT/alertmanager/` | the uploaded configuration, alerts, silences and the notification log |
//! | `TENANT/history/` | [history] that is not in the table yet |
//! | `TENANT/kubernetes` | nothing; it exists if the tenant has Kubernetes history |

#![forbid(unsafe_code)]

mod alert;
pub mod history;
mod memory;
mod notification;
pub mod owner;
pub mod room;
pub mod scope;
#[doc(hidden)]
pub mod testing;
mod time;

pub use alert::{
    Alert, AlertContext, AlertSink, Annotations, CAUSE_OBJECT, FEW_ALERTS, LabelMap, NoContext, fingerprint,
    link_query, remove_findings,
};
pub use memory::{AlertCharge, AlertMemory};
pub use notification::Notification;
pub use time::{Clock, rfc3339};
