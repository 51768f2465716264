// Only make peers installs these.
declare module 'bullmq'
declare module 'nsqjs'
