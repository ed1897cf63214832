//! Serves the built files of the web UI.
