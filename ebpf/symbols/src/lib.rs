//! Unwinds copied stacks and names their frames.
