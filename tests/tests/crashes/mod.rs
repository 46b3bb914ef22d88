//! Real servers that are killed under load, alone and as a cluster. All other tests of processes are the program `process`.

mod cluster;
mod harness;
mod single;
