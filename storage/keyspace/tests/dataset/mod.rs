//! The Region's memory through its public interface: against a model, against itself, and over restarts.

mod behaviour;
mod cold_expiry;
mod content;
mod copies;
mod draw;
mod ends;
mod entries;
mod eviction;
mod fetching;
mod fields;
mod golden;
mod loading;
mod maxdisk;
mod messages;
mod model;
mod ranks;
mod read_snapshots;
mod residency;
mod scan;
mod strings;
mod support;
mod upkeep;
mod uploads;
mod warm_up;
mod watch;
