# Archives, .deb packages and checksums. `make release` builds them without publishing, and adds the images.
version: 2
project_name: mqb
snapshot:
  version_template: '{{ envOrDefault "MQB_RELEASE" .Version }}'
builds:
  - &program
    id: mqbd
    main: ./cmd/mqbd
    binary: mqbd
    env: [CGO_ENABLED=0]
    flags: [-trimpath]
    # With a v, like the version that go install records.
    ldflags: ["-s -w -X github.com/mqbridge/mqb/cluster.Version=v{{.Version}}"]
    goos: [linux, darwin]
    goarch: [amd64, arm64]
  - <<: *program
    id: mqbctl
    main: ./cmd/mqbctl
    binary: mqbctl
archives:
  - formats: [tar.gz]
    files: [LICENSE, README.md, CHANGELOG.md, examples/*, deploy/systemd/*, deploy/monitoring/alerts.yml, deploy/monitoring/dashboard.json]
nfpms:
  - formats: [deb]
    deb: {compression: gzip}
    maintainer: The mqb authors
    homepage: https://github.com/mqbridge/mqb
    license: Apache-2.0
    section: net
    description: |-
      Message bridge that keeps its delivery guarantee
      mqb moves messages between brokers, databases, services and files.
    contents:
      - {src: deploy/systemd/mqbd.service, dst: /usr/lib/systemd/system/mqbd.service, file_info: &public {mode: 0644}}
      - {src: deploy/systemd/sysusers.conf, dst: /usr/lib/sysusers.d/mqb.conf, file_info: *public}
      - {src: deploy/systemd/tmpfiles.conf, dst: /usr/lib/tmpfiles.d/mqb.conf, file_info: *public}
      - {src: deploy/systemd/mqbd.yaml, dst: /etc/mqb/mqbd.yaml, type: config|noreplace, file_info: *public}
      - {src: LICENSE, dst: /usr/share/doc/mqb/copyright, file_info: *public}
      - {src: README.md, dst: /usr/share/doc/mqb/README.md, file_info: *public}
      - {src: examples/*.yaml, dst: /usr/share/doc/mqb/examples/, file_info: *public}
    scripts:
      postinstall: deploy/deb/postinst
      preremove: deploy/deb/prerm
      postremove: deploy/deb/postrm
checksum:
  name_template: checksums.txt
changelog:
  disable: true # CHANGELOG.md
