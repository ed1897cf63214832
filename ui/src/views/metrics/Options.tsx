import type { ReactNode } from 'react';
import { Select } from '../../components/Form';
import { useParam } from '../../lib/router';

const UNITS = [
  ['short', 'Number'],
  ['s', 'Seconds'],
  ['ms', 'Milliseconds'],
  ['bytes', 'Bytes'],
  ['binBps', 'Bytes per second'],
  ['reqps', 'Requests per second'],
  ['percentunit', 'Percent (0 to 1)'],
  ['percent', 'Percent (0 to 100)'],
] as const;

/** The row above a chart: its own controls, then the unit and the step. */
export function Options({ children }: { children?: ReactNode }) {
  const [unit, setUnit] = useParam('unit');
  const [step, setStep] = useParam('step');
  return (
    <div className="toolbar">
      {children}
      <span className="grow" />
      <Select label="Unit" all="Unit: auto" options={UNITS} value={unit} onChange={setUnit} />
      <Select
        label="Step"
        all="Step: auto"
        options={['15s', '30s', '1m', '5m', '15m', '1h']}
        value={step}
        onChange={setStep}
      />
    </div>
  );
}
