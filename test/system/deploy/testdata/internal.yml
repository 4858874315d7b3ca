# Laid over a compose file: the network reaches nothing outside.
networks:
  default:
    internal: true
