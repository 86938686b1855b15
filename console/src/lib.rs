//! The files of the web console of Kelda.
