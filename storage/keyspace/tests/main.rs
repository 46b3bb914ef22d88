//! All tests of this package's public interface, in one program so that it is compiled and linked once.

mod dataset;
