//! Connections of a whole server, which runs in this process: what a client sees of gates, pipelines, CLIENT and limits.

mod accounts;
mod blocking;
mod client;
mod closing;
mod cluster;
mod cold;
mod commandlog;
mod conversations;
mod expiry;
mod fieldsets;
mod filters;
mod gates;
mod info;
mod key_events;
mod limits;
mod monitor;
mod node;
mod pause;
mod pubsub;
mod scripts;
mod strangers;
mod tracked_reads;
mod tracking;
mod transactions;
