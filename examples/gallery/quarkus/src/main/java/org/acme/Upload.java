package org.acme;

import io.quarkus.hibernate.orm.panache.PanacheEntity;
import jakarta.persistence.Entity;

@Entity
public class Upload extends PanacheEntity {
    public String name;
    public byte[] content;
}
