apiVersion: v2
name: mqb
description: A message bridge that keeps its delivery guarantee when processes crash, freeze or run twice
type: application
version: 0.3.0
home: https://github.com/mqbridge/mqb
