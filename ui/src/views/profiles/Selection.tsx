// Controls that show and edit the type and the service of a profile query.

import { profileLabels, typeOf, typeTitle } from '../../api/profiles';
import { useFetch } from '../../api/useFetch';
import { Select } from '../../components/Form';
import { selector } from '../../lib/quote';
import { braces, matcherValue, withMatcher } from '../../lib/syntax';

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
        options={[type, ...types].sort().map((one) => [one, typeTitle(one, types)] as const)}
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
