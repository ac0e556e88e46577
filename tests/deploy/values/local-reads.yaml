redis: {reads: session, staleMax: 2s}
gates: [{group: catalogue, port: 6401, reads: eventual}]
