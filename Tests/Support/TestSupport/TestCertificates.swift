/// Keys and certificates for tests. They are valid for a hundred years.
package enum TestCertificates {
    /// The CA of the test cluster.
    package static let authority = """
        -----BEGIN CERTIFICATE-----
        MIIBijCCATGgAwIBAgIUJ+qzMI4zztcy3RaDEAmZ9HZFfCowCgYIKoZIzj0EAwIw
        EjEQMA4GA1UEAwwHVGVzdCBDQTAgFw0yNjExMjIxODQzMjBaGA8yMTI2MTAyOTE4
        NDMyMFowEjEQMA4GA1UEAwwHVGVzdCBDQTBZMBMGByqGSM49AgEGCCqGSM49AwEH
        A0IABHAz561tGwo0/1CYgn7f8UK+WlDVgnhw3C+aHC2gNHE79K7z4iGiYJ2Zvr64
        YAb6c4MAD3NI6TZ7ENHVyQ1LyWejYzBhMB0GA1UdDgQWBBRnCzloO5cArpe0bezT
        tafpUB2IKjAfBgNVHSMEGDAWgBRnCzloO5cArpe0bezTtafpUB2IKjAPBgNVHRMB
        Af8EBTADAQH/MA4GA1UdDwEB/wQEAwIBBjAKBggqhkjOPQQDAgNHADBEAiAJjwWq
        XQr8X9LFGExAPryf/7i1YWNOYmp6mD+EXzHBdQIgbdFs7w+UtZBLXWQVbYvVnWNG
        0LM3zlQMuZ/WYUnraBM=
        -----END CERTIFICATE-----
        """

    /// The certificate of a controller, which it uses as a server and as a client. It contains the names
    /// `juju-apiserver`, `controller-1` and `localhost`, and the address 127.0.0.1.
    package static let controller = """
        -----BEGIN CERTIFICATE-----
        MIIB1TCCAXugAwIBAgIUBvU/CU6/nr0WSnRl8UwJlyJrknkwCgYIKoZIzj0EAwIw
        EjEQMA4GA1UEAwwHVGVzdCBDQTAgFw0yNjExMjIxODQzMjBaGA8yMTI2MTAyOTE4
        NDMyMFowFzEVMBMGA1UEAwwMY29udHJvbGxlci0xMFkwEwYHKoZIzj0CAQYIKoZI
        zj0DAQcDQgAEpXzF1tV18Buh3uuRDKWxG6L2SV5FZcFpJ2wzXifCXcXSI4qBZgU3
        asw8WZzOebc6gJxWaoQzl2gMSZOimHIZX6OBpzCBpDA4BgNVHREEMTAvgg5qdWp1
        LWFwaXNlcnZlcoIJbG9jYWxob3N0hwR/AAABggxjb250cm9sbGVyLTEwHQYDVR0l
        BBYwFAYIKwYBBQUHAwEGCCsGAQUFBwMCMAkGA1UdEwQCMAAwHQYDVR0OBBYEFDlv
        4nu7Ab+UjoSP29YIWifUf61vMB8GA1UdIwQYMBaAFGcLOWg7lwCul7Rt7NO1p+lQ
        HYgqMAoGCCqGSM49BAMCA0gAMEUCIFXilPAkadiwEdJ+VxDoeAVlRSMgviA5VkAk
        gDx8TvMfAiEAyraWgltGnysr5/pOmxATpUvW90eeKVvJ0q+scjGTzIc=
        -----END CERTIFICATE-----
        """

    /// A CA that another one has issued.
    package static let intermediateAuthority = """
        -----BEGIN CERTIFICATE-----
        MIIBhjCCAS2gAwIBAgIUQBsNdDZjjscKIiIOCUugEjgORT0wCgYIKoZIzj0EAwIw
        FDESMBAGA1UEAwwJVGVzdCByb290MCAXDTI3MDEwOTA4NTAwNloYDzIxMjYxMjE2
        MDg1MDA2WjAcMRowGAYDVQQDDBFUZXN0IGludGVybWVkaWF0ZTBZMBMGByqGSM49
        AgEGCCqGSM49AwEHA0IABCkhg+3aHW5JjmDQb3FkrZI8qah6oJARuqh0NF5hSdFC
        cnX3C0wJiqsw1O2+Dj5E9cOiFtvuCfHzsAheEe32IMejUzBRMB0GA1UdDgQWBBT3
        Kep55s1OCpwC+QMC2VuncSzAyTAfBgNVHSMEGDAWgBTywyeoqKNtmX08En1RBtoo
        4c5WtTAPBgNVHRMBAf8EBTADAQH/MAoGCCqGSM49BAMCA0cAMEQCIG5M9JSLagjA
        CvXoG2YcbPd+8oYEoGGvjQEOIREb2tKFAiBlz7ZBgU4GNReULo4ebG7jhBGloB0f
        TWB2/NFtFiKffQ==
        -----END CERTIFICATE-----
        """

    /// A certificate from `intermediateAuthority` for 127.0.0.1, with the key `controllerKey`.
    package static let belowIntermediate = """
        -----BEGIN CERTIFICATE-----
        MIIBmTCCAUCgAwIBAgIUbw2MWJ+6SStcWZFMGU/r6eB4ymkwCgYIKoZIzj0EAwIw
        HDEaMBgGA1UEAwwRVGVzdCBpbnRlcm1lZGlhdGUwIBcNMjcwMTA5MDg1MDA3WhgP
        MjEyNjEyMTYwODUwMDdaMBExDzANBgNVBAMMBnNlcnZlcjBZMBMGByqGSM49AgEG
        CCqGSM49AwEHA0IABKV8xdbVdfAbod7rkQylsRui9kleRWXBaSdsM14nwl3F0iOK
        gWYFN2rMPFmcznm3OoCcVmqEM5doDEmTophyGV+jaTBnMB0GA1UdDgQWBBQ5b+J7
        uwG/lI6Ej9vWCFon1H+tbzAfBgNVHSMEGDAWgBT3Kep55s1OCpwC+QMC2VuncSzA
        yTAJBgNVHRMEAjAAMBoGA1UdEQQTMBGHBH8AAAGCCWxvY2FsaG9zdDAKBggqhkjO
        PQQDAgNHADBEAiBK1h8g/jwgo2re4S7IBq5OxDNe8+r3mfDypJp3MQ9WGQIgCOfI
        c1gm47fp4Va/y6dcArG405nk+6AuA0Kr2mZIB2k=
        -----END CERTIFICATE-----
        """

    /// The key of `controller`.
    package static let controllerKey = """
        -----BEGIN PRIVATE KEY-----
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgan329Q6zkOI5Aw4U
        rEmDCgFZc67ceu6W9WqKz/2A75ehRANCAASlfMXW1XXwG6He65EMpbEbovZJXkVl
        wWknbDNeJ8JdxdIjioFmBTdqzDxZnM55tzqAnFZqhDOXaAxJk6KYchlf
        -----END PRIVATE KEY-----
        """

    /// A CA that the test cluster does not trust.
    package static let foreignAuthority = """
        -----BEGIN CERTIFICATE-----
        MIIBgjCCASegAwIBAgIUZTYmy9wUnp/UOSm/PLdQ8BLbq1kwCgYIKoZIzj0EAwIw
        FTETMBEGA1UEAwwKRm9yZWlnbiBDQTAgFw0yNjExMjIxODQzMjBaGA8yMTI2MTAy
        OTE4NDMyMFowFTETMBEGA1UEAwwKRm9yZWlnbiBDQTBZMBMGByqGSM49AgEGCCqG
        SM49AwEHA0IABMA3gh3yTjd8TOyXoK/SlW4hQiYlQab6NNH7daD7B/avMlijwIWB
        RgiMeBfwsXsf+StK5k4Cp2kOC7icPBripSyjUzBRMB0GA1UdDgQWBBSl+PGgsIFF
        W/5ksXdZOBJ3vK2VojAfBgNVHSMEGDAWgBSl+PGgsIFFW/5ksXdZOBJ3vK2VojAP
        BgNVHRMBAf8EBTADAQH/MAoGCCqGSM49BAMCA0kAMEYCIQCn+Out6WtpDEr5bADG
        K1c+pqZQ+gk1BEsDMRzMv9+UEQIhAKrJdu4bKFDdVzEBdcLwF/VScGRqwCDp89LH
        mwg14BSU
        -----END CERTIFICATE-----
        """
}
