//! Input as people save and type it: text encodings, durations and sizes.
