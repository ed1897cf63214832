import { Component, type ReactNode } from 'react';

interface Props {
  /** A new value clears the error. */
  resetKey: unknown;
  fallback: (error: Error) => ReactNode;
  children: ReactNode;
}

/** Confines an error in rendering to its children. */
export class Boundary extends Component<Props, { error?: Error }> {
  override state: { error?: Error } = {};

  static getDerivedStateFromError(error: Error) {
    return { error };
  }

  override componentDidUpdate({ resetKey }: Props): void {
    if (this.state.error && resetKey !== this.props.resetKey) this.setState({ error: undefined });
  }

  override render(): ReactNode {
    return this.state.error ? this.props.fallback(this.state.error) : this.props.children;
  }
}
