services:
  mqbd:
    helthcheck: {interval: 5s}
