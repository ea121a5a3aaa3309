// Saves a screenshot of every page of the demo: light, dark, and as on a phone.

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { Cluster, launch, open, press, sees, visit } from './harness.js';

const VIEWS = [
  'cluster',
  'locks',
  'locks/demo:report',
  'locks/demo:newsletter',
  'sessions',
  'keys?prefix=demo:',
  'keys/demo:orders',
  'keys/demo:cache:product:7?as=json',
  'live',
  'speed',
  'access',
  'usage',
];

const LOOKS = {
  light: { colorScheme: 'light' },
  dark: { colorScheme: 'dark' },
  phone: { viewport: { width: 390, height: 800 }, hasTouch: true, isMobile: true },
};

const directory = process.argv[2];
mkdirSync(directory, { recursive: true });
const [cluster, browser] = await Promise.all([Cluster.start('--demo'), launch()]);
try {
  await cluster.ask('ACL SETUSER billing on >secret ~demo:account:* +@all -@admin');
  await cluster.ask('GET demo:orders', { login: 'billing:secret', node: 3 }).catch(() => {});
  for (const [look, options] of Object.entries(LOOKS)) {
    const page = await open(browser, cluster.gateway(3), 'locks', options);
    const save = (name) => page.screenshot({ path: join(directory, `${name}-${look}.png`) });
    console.log(`${look}: waiting until the stuck lock is marked`);
    await page.locator('td .badge.warn').first().waitFor();
    for (const view of VIEWS) {
      await visit(page, view);
      if (view === 'live') await page.locator('tbody tr').nth(12).waitFor();
      await save(view.replace(/\W+/g, '-').replace(/-$/, ''));
    }
    await visit(page, 'locks/demo:report');
    await press(page, 'Force release');
    await sees(page, 'Next in line');
    await save('force');
    page.faults.forEach((fault) => console.error(fault));
    await page.context().close();
  }
} finally {
  await Promise.all([browser.close(), cluster.stop()]);
}
