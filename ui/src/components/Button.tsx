import { useState, type ComponentProps, type ReactNode } from 'react';
import { cx } from '../lib/dom';
import { Icon, type IconName } from './Icon';
import { Link, type LinkProps } from './Link';

interface Look {
  icon?: IconName;
  /** The accessible name and tooltip. Required if there is only an icon. */
  label?: string;
  /** The one main action of a form or view. */
  primary?: boolean;
  danger?: boolean;
  /** Small and without a border, for headers and rows. */
  quiet?: boolean;
  className?: string;
  children?: ReactNode;
}

function dress<P extends Look>({ icon, label, primary, danger, quiet, className, children, ...rest }: P) {
  return {
    title: label,
    'aria-label': label,
    ...rest,
    className: cx(
      'button',
      primary && 'primary',
      danger && 'danger',
      quiet && 'quiet',
      !children && 'square',
      className,
    ),
    children: (
      <>
        {icon && <Icon name={icon} size={14} />}
        {children}
      </>
    ),
  };
}

export function Button(props: Look & ComponentProps<'button'>) {
  return <button type="button" {...dress(props)} />;
}

export function LinkButton(props: Look & LinkProps) {
  return <Link {...dress(props)} />;
}

export function CopyButton({ text, label = 'Copy' }: { text: string; label?: string }) {
  const [copied, setCopied] = useState(false);
  // Browsers offer the clipboard only over HTTPS and on localhost.
  if (!isSecureContext) return null;
  const copy = (): void =>
    void navigator.clipboard.writeText(text).then(
      () => setCopied(true),
      () => undefined,
    );
  return (
    <Button
      quiet
      icon={copied ? 'check' : 'copy'}
      label={label}
      onClick={copy}
      onBlur={() => setCopied(false)}
    />
  );
}
