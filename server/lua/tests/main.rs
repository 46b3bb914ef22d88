//! Scripts as a server runs them.

mod alike;
mod cases;
mod editions;
mod ends;
mod host;
mod libraries;
mod replies;
