//! Parses the bytes of a connection into requests.
