//! Rules, the Alertmanager and notifications.

mod alertmanager;
mod context;
mod crash;
mod receivers;
mod rule_tools;
mod rules;
