// The examples share one service worker, which must be at the root of each site.

export default { publicDir: '../public' };
