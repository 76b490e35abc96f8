//! Released items that the product does not use. They convert at the boundary and keep their results.

pub(crate) mod recovery;
