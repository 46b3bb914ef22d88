//! All tests of this package's public side, in one program.

// What the tests are made of.
mod allocator;
mod random;
mod store;

mod aggregation;
mod documents;
mod graph;
mod limits;
mod memory;
mod model;
mod pages;
mod parsers;
mod parts;
mod schemas;
mod shapes;
mod sounds;
mod text;
mod vectors;
