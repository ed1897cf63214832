import { defineConfig } from '@playwright/test';
import config from '../playwright.config';

// It shares the machine with a cluster and its other tests.
export default defineConfig(config, {
  testDir: '.',
  testMatch: 'cluster.ts',
  timeout: 400_000,
  expect: { timeout: 90_000 },
  use: { actionTimeout: 90_000 },
});
