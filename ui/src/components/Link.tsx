import type { ComponentProps, MouseEvent, ReactNode } from 'react';
import { hrefOf, navigate, safeUrl, useAddress, type Target } from '../lib/router';

export type LinkProps = Omit<ComponentProps<'a'>, 'href'> & { to: Target };

/** A link within the UI. */
export function Link({ to, onClick, ...rest }: LinkProps) {
  const href = useAddress(() => hrefOf(to));
  const follow = (event: MouseEvent<HTMLAnchorElement>): void => {
    onClick?.(event);
    if (event.defaultPrevented || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    event.preventDefault();
    navigate(to);
  };
  return <a {...rest} href={href} onClick={follow} />;
}

/** A link to a URL from data. With an unsafe scheme, it is only text. */
export function ExternalLink({
  url,
  className,
  children,
}: {
  url: string;
  className?: string;
  children: ReactNode;
}) {
  const href = safeUrl(url);
  if (!href) return <span>{children}</span>;
  return (
    <a href={href} className={className} target="_blank" rel="noopener noreferrer">
      {children}
    </a>
  );
}
