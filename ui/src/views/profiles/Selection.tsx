// Controls that show and edit the type and the service of a profile query.

import { profileLabels, typeOf } from '../../api/profiles';
import { useFetch } from '../../api/useFetch';
import { Select } from '../../components/Form';
import { selector } from '../../lib/quote';
import { CPU_PROFILE } from '../../lib/related';
import { braces, matcherValue, withMatcher } from '../../lib/syntax';

/** `memory: alloc_space`, unless another type would have that title too. */
function titleOf(type: string, types: string[]): string {
  const short = (one: string): string => one.split(':', 2).join(': ');
  if (type === CPU_PROFILE) return 'CPU time';
  return types.some((other) => other !== type && short(other) === short(type)) ? type : short(type);
}

interface Props {
  query: string;
  types: string[];
  onEdit: (query: string) => void;
}

export function Selection({ query, types, onEdit }: Props) {
  const type = typeOf(query);
  const services = useFetch(type, (context) =>
    profileLabels(context, [selector({ __profile_type__: type })], 'service_name'),
  );
  return (
    <>
      <Select
        label="Profile type"
        value={type}
        options={[type, ...types].sort().map((one) => [one, titleOf(one, types)] as const)}
        onChange={(chosen) => onEdit(`${chosen}{${braces(query).inside}}`)}
      />
      <Select
        label="Service"
        all="All services"
        value={matcherValue(query, 'service_name') ?? ''}
        options={services.data ?? []}
        onChange={(service) => onEdit(withMatcher(query, 'service_name', service || undefined))}
      />
    </>
  );
}
