import { Lexer, type MarkedToken, type Token } from 'marked';
import { Fragment, useMemo, type ReactNode } from 'react';
import { Code } from './Async';
import { ExternalLink } from './Link';

/** The parser's time grows faster than its input, so longer text is shown as it is. */
const LENGTH_MAX = 50_000;

function render(tokens: Token[] = []): ReactNode {
  return tokens.map((token, index) => <Fragment key={index}>{element(token as MarkedToken)}</Fragment>);
}

function element(token: MarkedToken): ReactNode {
  switch (token.type) {
    case 'heading':
      return token.depth <= 2 ? <h3>{render(token.tokens)}</h3> : <h4>{render(token.tokens)}</h4>;
    case 'paragraph':
      return <p>{render(token.tokens)}</p>;
    case 'blockquote':
      return <blockquote>{render(token.tokens)}</blockquote>;
    case 'strong':
      return <strong>{render(token.tokens)}</strong>;
    case 'em':
      return <em>{render(token.tokens)}</em>;
    case 'del':
      return <del>{render(token.tokens)}</del>;
    case 'code':
      return <Code>{token.text}</Code>;
    case 'codespan':
      return <code>{token.text}</code>;
    case 'list': {
      const items = token.items.map((item, index) => <li key={index}>{render(item.tokens)}</li>);
      return token.ordered ? <ol start={Number(token.start)}>{items}</ol> : <ul>{items}</ul>;
    }
    case 'table':
      return (
        <table>
          <tbody>
            {[token.header, ...token.rows].map((row, index) => (
              <tr key={index}>
                {row.map((cell, i) =>
                  cell.header ? (
                    <th key={i}>{render(cell.tokens)}</th>
                  ) : (
                    <td key={i}>{render(cell.tokens)}</td>
                  ),
                )}
              </tr>
            ))}
          </tbody>
        </table>
      );
    case 'link':
      return <ExternalLink url={token.href}>{render(token.tokens)}</ExternalLink>;
    case 'image':
      return <ExternalLink url={token.href}>{token.text || token.href}</ExternalLink>;
    case 'text':
      return token.tokens ? render(token.tokens) : token.raw;
    case 'escape':
      return token.text;
    case 'br':
      return <br />;
    case 'hr':
      return <hr />;
    case 'space':
    case 'def':
      return null;
    default:
      return token.raw;
  }
}

/** HTML in the text stays text, and an image becomes a link. */
export function Markdown({ children: text }: { children: string }) {
  const content = useMemo(
    () => (text.length > LENGTH_MAX ? <Code>{text}</Code> : render(Lexer.lex(text))),
    [text],
  );
  return <div className="markdown">{content}</div>;
}
