mod alertmanager;
mod context;
mod receivers;
mod rule_tools;
mod rules;
