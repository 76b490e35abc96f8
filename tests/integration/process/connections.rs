//! Connections and streams of clients that pause, vanish or send much at once.
