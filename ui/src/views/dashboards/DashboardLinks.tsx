// A dashboard's own links: to a URL, or to the dashboards with some tags.

import { useFetch } from '../../api/useFetch';
import { Async } from '../../components/Async';
import { Link } from '../../components/Link';
import { Popover } from '../../components/Popover';
import { links } from '../../lib/links';
import { useParams } from '../../lib/router';
import { DataLink } from './DataLink';
import { flag, text, texts, type Json } from './model/json';
import { fillText, type Scope } from './model/template';
import { listDashboards } from './store';

function Tagged({ link, uid }: { link: Json; uid: string }) {
  const search = useParams();
  const names = [...search.keys()].filter((name) => flag(link.includeVars) && name.startsWith('var-'));
  const params = Object.fromEntries(names.map((name) => [name, search.getAll(name)]));
  const others = useFetch(
    [link.tags, uid],
    async (context) =>
      (await listDashboards(context)).data.filter(
        (one) => one.uid !== uid && texts(link.tags).every((tag) => one.tags.includes(tag)),
      ),
    { timeless: true },
  );
  return (
    <Async of={others} empty={<span className="muted">No other dashboard has these tags</span>}>
      {(found) => (
        <div className="menu">
          {found.map((one) => (
            <Link key={one.uid} to={links.dashboards(one.uid, params)}>
              {one.title}
            </Link>
          ))}
        </div>
      )}
    </Async>
  );
}

export function DashboardLink({ link, uid, scope }: { link: Json; uid: string; scope: Scope }) {
  const title = fillText(text(link.title), scope);
  if (link.type === 'dashboards') {
    return (
      <Popover align="right" button={{ quiet: true, icon: 'dashboards', children: title || 'Dashboards' }}>
        {() => <Tagged link={link} uid={uid} />}
      </Popover>
    );
  }
  const url = text(link.url);
  return (
    <DataLink
      url={flag(link.includeVars) ? `${url}${url.includes('?') ? '&' : '?'}$__all_variables` : url}
      scope={scope}
    >
      {title || url}
    </DataLink>
  );
}
