import type { ReactNode } from 'react';
import { explore, links, type QueryLanguage, type When } from '../lib/links';
import { Link } from './Link';

interface Props {
  language: QueryLanguage;
  query: string;
  range?: When;
  children?: ReactNode;
}

/** The query that plain text was translated into. A click opens it in its editor. */
export function MadeQuery({ language, query, range, children }: Props) {
  return (
    <div className="made-query toolbar small" role="group" aria-label="Searched with">
      <span className="muted">Searched with</span>
      <Link className="mono" title="Edit this query" to={explore(language, query, range)}>
        {query}
      </Link>
      {children}
    </div>
  );
}

/** For text that failed as a query. It may only have looked like one, as `{orderId=17}` does. */
export function SearchInstead({ text }: { text: string }) {
  return (
    <div className="small">
      <Link to={links.search({ query: text })}>Search for this as plain text</Link>
    </div>
  );
}
