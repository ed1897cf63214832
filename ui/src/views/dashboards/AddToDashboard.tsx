import { Button } from '../../components/Button';
import type { QueryLanguage } from '../../lib/links';

export interface AddToDashboardProps {
  query: string;
  language: QueryLanguage;
  /** A panel type of Grafana. */
  type?: 'timeseries' | 'table' | 'heatmap' | 'logs';
  unit?: string;
}

/** The button in Explore that adds a query to a dashboard. */
export function AddToDashboard({ query }: AddToDashboardProps) {
  return (
    <Button quiet icon="dashboards" disabled={!query}>
      Add to dashboard
    </Button>
  );
}
