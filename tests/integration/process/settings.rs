//! A setting takes effect or is refused, however it was saved or typed.
