// Splits the text of a search into terms. No text is an error: what is no operator is a word.

export interface Term {
  /** Without a leading minus, and without the quotes of a phrase. */
  text: string;
  isPhrase: boolean;
  isExcluded: boolean;
  /** The second reading of `key:value` and `key=value`. The text matches too, since it may be `host:port`. */
  field?: { key: string; value: string };
}

/** Text copied from a mail or a chat may carry these marks. */
const INVISIBLE = /[\u200b\u200e\u200f\u202a-\u202e\u2060\u2066-\u2069]/g;

export const visibleText = (text: string): string => text.replace(INVISIBLE, '').trim();

/** The whole text as the value of a label. */
export const valueOf = (text: string): string => visibleText(text).replace(/^["“„]([^"“”]+)["”“]$/, '$1');

/**
 * Words between double quotes count as one, also after a minus or a key, and also with a phone's curly quotes.
 * So does a field with an array, since a row shows it without the spaces between its elements.
 * A colon between words is dropped, since a message and its error are shown with one but stored apart.
 */
const TOKEN =
  /(-|[^\s"“„:=]+[:=])?["“„]([^"“”]+)["”“](?!\S)|[^\s=]+=\[(?:"(?:[^"\\]|\\.)*"|[^\s"])*\](?!\S)|(\S+):(?=\s)|\S+/g;
/** Not `--flag`, `->` or a negative number. */
const EXCLUSION = /^-(?![\d.,:]+$)[\p{L}\p{N}_@/]/u;
/** Not a URL or a time. */
const FIELD = /^(?:([^:=]+)=|([\p{L}_@][\p{L}\p{N}_./-]*):(?!\/\/|$))(.*)$/su;

function termOf(word: string): Term {
  const isExcluded = EXCLUSION.test(word);
  const text = isExcluded ? word.slice(1) : word;
  const [, beforeEquals, beforeColon, value = ''] = FIELD.exec(text) ?? [];
  const key = beforeEquals ?? beforeColon;
  return { text, isPhrase: false, isExcluded, field: key ? { key, value: valueOf(value) } : undefined };
}

export function termsOf(text: string): Term[] {
  const terms = Array.from(visibleText(text).matchAll(TOKEN), ([word, prefix, quoted, beforeColon]): Term => {
    if (!quoted) return termOf(beforeColon ?? word);
    if (prefix && prefix !== '-') return termOf(`${prefix}"${quoted}"`);
    return { text: quoted, isPhrase: true, isExcluded: prefix === '-' };
  });
  // A row shows an ellipsis for the lines that it omits.
  return terms.length > 1 ? terms.filter((term) => term.isPhrase || term.text !== '…') : terms;
}
