import { loadSchema } from '../../api/schema';
import { useFetch } from '../../api/useFetch';
import { Async, Empty } from '../../components/Async';
import { LinkButton } from '../../components/Button';
import { SearchInput } from '../../components/Form';
import { Icon } from '../../components/Icon';
import { Link } from '../../components/Link';
import { Panel } from '../../components/Panel';
import { readableSqlName } from '../../lib/quote';
import { useParam, type Target } from '../../lib/router';

/** A query for a table's rows, or for the most frequent values of one of its columns. */
function sample(table: string, hasTime: boolean, column?: string): Target {
  const source = `FROM ${readableSqlName(table)}${hasTime ? '\nWHERE $__timeFilter(time)' : ''}`;
  const query = column
    ? `SELECT ${readableSqlName(column)}, count(*) AS count\n${source}\nGROUP BY 1 ORDER BY 2 DESC LIMIT 100`
    : `SELECT *\n${source}\nLIMIT 100`;
  return { view: 'sql', params: { query, table } };
}

export function SchemaBrowser() {
  const schema = useFetch('schema', loadSchema, { timeless: true });
  const [search, setSearch] = useParam('search');
  const [opened, setOpened] = useParam('table');
  const matches = (name: string): boolean => name.toLowerCase().includes(search.toLowerCase());
  return (
    <Panel title="Tables" className="sql-schema">
      <SearchInput label="Search columns" value={search} onChange={setSearch} />
      <Async of={schema}>
        {(tables) => {
          const entries = [...tables].flatMap(([table, all]) => {
            const columns = matches(table) ? all : all.filter(({ name }) => matches(name));
            const isOpen = table === opened || !matches(table);
            const hasTime = all.some(({ name, type }) => name === 'time' && type === 'timestamp');
            if (columns.length === 0) return [];
            return (
              <div key={table}>
                <div className="row menu sql-table">
                  <button
                    type="button"
                    aria-expanded={isOpen}
                    onClick={() => setOpened(isOpen ? '' : table, { replace: true })}
                  >
                    <Icon name={isOpen ? 'down' : 'right'} size={12} />
                    {table}
                  </button>
                  <LinkButton quiet icon="play" label={`Query ${table}`} to={sample(table, hasTime)} />
                </div>
                {isOpen && (
                  <div className="menu sql-columns">
                    {columns.map(({ name, type }) => (
                      <Link
                        key={name}
                        title={name}
                        to={sample(table, hasTime, /map|list|struct/.test(type) ? undefined : name)}
                      >
                        <span className="grow truncate">{name}</span>{' '}
                        <span className="muted small">{type}</span>
                      </Link>
                    ))}
                  </div>
                )}
              </div>
            );
          });
          return entries.length > 0 ? (
            <div className="scroll">{entries}</div>
          ) : (
            <Empty title="No column matches" />
          );
        }}
      </Async>
    </Panel>
  );
}
